"""How a call reaches the jobs of an app."""
