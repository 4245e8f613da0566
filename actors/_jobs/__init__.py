"""Background jobs and cron schedules. `actors.app` composes these parts, and exports their public names.

- `registry`: the jobs and hooks that an application has registered.
- `client`: how a call such as `enqueue` reaches the store, from any code.
- `table`: the SQL of the job table. Entities and channels import no other part.
- `worker`: claims the rows of the table, and writes their results.
- `attempt`: calls the function of a job. `children` does so in a child process.
- `cron`: enqueues the ticks of schedules.
- `monitor`: what the commands, the dashboard and the metrics show.
- `etcd`: jobs as channel messages, for a store without SQL. No other part imports `actors.mq`.
"""
