"""Development tools: documentation generators and import rules."""
