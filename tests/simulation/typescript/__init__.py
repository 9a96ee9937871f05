"""The core of the TypeScript agent as a host of the full-system scenarios."""
