"""Keys, credentials and station addresses."""
