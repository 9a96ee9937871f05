"""The Kotlin agent: its state, its public API, and its released classes."""
