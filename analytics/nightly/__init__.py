"""The incremental day-by-day audit and the state that it carries between runs."""
