"""Local proxies that supervise actors in other processes."""
