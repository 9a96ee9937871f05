"""The scenario `networks`: a host on a slow, delayed and stalling link, with the default timers of the product."""
