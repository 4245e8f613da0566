"""Methods as messages: `method` and `Call`."""
