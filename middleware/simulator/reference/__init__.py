"""Reference protocols from the literature. Stations never run them; scenarios and studies do, for comparison."""
