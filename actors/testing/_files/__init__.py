"""File layers that simulate I/O errors and power loss."""
