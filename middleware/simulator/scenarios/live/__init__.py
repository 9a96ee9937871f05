"""The scenario `live`: delta-causal ordering among stations with inaccurate clocks."""
