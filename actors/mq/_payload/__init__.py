"""Serialization of message bodies and headers.

A payload is one MessagePack *head*, plus a separate buffer for each large value so that those are never copied.
"""
