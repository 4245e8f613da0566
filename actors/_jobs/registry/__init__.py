"""What an application registers with its `App`, validated: jobs, schedules, entities, actors, hooks and a tracer."""
