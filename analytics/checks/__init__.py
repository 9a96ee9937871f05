"""The audit's checks: pure functions from columns to findings, independent of files and engines."""
