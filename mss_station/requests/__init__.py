"""The station's side of an operator's requests, whether the station is running or stopped."""
