"""Actor workloads in the style of the Savina suite (Imam and Sarkar, 2014)."""
