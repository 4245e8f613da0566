"""Local proxies that put actors in other processes under a local supervisor.

A `ProxyActor` owns the ref and the mailbox, and forwards a bounded window of messages. Queued messages therefore
survive the loss of the remote actor. Subclasses start that actor on another node or in a child process.
"""
