"""Serialization of message bodies and headers.

A payload is one MessagePack *head*, plus a separate buffer for each large value so that those are never copied. Format
1 holds bytes and flat mappings. Format 2 is used only for what format 1 cannot hold: nested data and typed messages.
"""
