"""Scenario families, one per subpackage.

In each family, `options` derives the parameters from a seed and `run` connects nodes, faults and checkers. `runner`
holds the option drawing and the run loop that all families share.
"""
