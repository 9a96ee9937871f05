"""Station mail: messages between programs on fixed hosts."""
