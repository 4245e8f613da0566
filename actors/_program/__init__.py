"""A whole program: `actors.run`, and the console output that it shares with `tenure run`."""
