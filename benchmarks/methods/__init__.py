"""Streaming, concurrent and batched methods against plain asyncio and xoscar."""
