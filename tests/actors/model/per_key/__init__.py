"""`per_key` keeps one actor for each key, and loses no message in silence when it expires, restarts or stops."""
