"""The report of one day: JSON, an HTML page, a text summary and Parquet tables."""
