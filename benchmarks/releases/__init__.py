"""The current code beside earlier releases, in the same run."""
