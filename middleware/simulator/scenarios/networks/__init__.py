"""The scenario `networks`: one host on a slow, delayed or stalling link, with the default timers."""
