"""Run the attempts of jobs with `process=True` in child processes."""
