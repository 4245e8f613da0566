"""The parts of one `App.testing` block: its clock, its running apps, its attempts, their order, and its client."""
