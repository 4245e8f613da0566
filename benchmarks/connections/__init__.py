"""TCP servers on `actors.net`, against the same servers on plain Trio and asyncio."""
