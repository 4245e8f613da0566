"""`System.enter`, `keep_restarting`, `as_leader` and state files, alone and composed in real processes."""
