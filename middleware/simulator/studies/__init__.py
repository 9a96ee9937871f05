"""Studies: measurements over many seeds, each of which produces a table and an SVG chart."""
