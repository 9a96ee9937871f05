"""Engines that read logs and run the checks, in one process or on Spark."""
