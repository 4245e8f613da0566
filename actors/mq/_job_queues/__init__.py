"""Present each queue of an app's job table as a channel, in the cluster that has the app's name.

On etcd, jobs are channel messages, so operators manage jobs with the calls for channels. A queue can also
have a real channel of its name, with messages and dead letters that no process has moved to the table yet. The two
appear as one channel.

`_directory` finds and reads queues, `_admin` changes them, and `_conversion` turns rows into the values of channels.
"""
