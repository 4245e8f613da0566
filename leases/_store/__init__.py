"""The coordination store protocol, its values and its transactions."""
