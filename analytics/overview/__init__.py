"""The view over all audited days: their history, the index page and the metrics."""
