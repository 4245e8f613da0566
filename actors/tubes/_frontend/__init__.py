"""Client connections and the routing of their commands to owners."""
