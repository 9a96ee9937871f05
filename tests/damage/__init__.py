"""A seeded search for flipped bits in a station's store that change what hosts receive."""
