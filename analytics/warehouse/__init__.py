"""The Parquet tables for queries across days, in which each row appears once."""
