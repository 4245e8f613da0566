"""Owner actors, each of which serves the tubes of one slot."""
