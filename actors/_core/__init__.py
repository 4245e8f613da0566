"""Actors, references, message dispatch and the actor system."""
