"""Power cuts under stations and agents."""
