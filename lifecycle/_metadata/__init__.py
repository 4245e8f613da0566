"""The background writer for small durable files."""
