"""Access to folders on local file systems and object stores, and their atomic replacement."""
