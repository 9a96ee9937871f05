"""The scenario `clusters`: the LOP reference protocol with message loss, gateway takeover and member changes."""
