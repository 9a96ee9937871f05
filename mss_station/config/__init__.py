"""The replicated group configuration: schema, validation, registry and replication."""
