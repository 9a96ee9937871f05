"""The cores of the TypeScript and Kotlin agents: as hosts of the full-system scenarios, and against each other."""
