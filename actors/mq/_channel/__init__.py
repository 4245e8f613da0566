"""The parts that producers and consumers share: stored keys and records, membership, capacity and retries.

A channel's keys are bound to the channel lease and its payloads to the payload lease; both last for the retention. A
member's record and claims are bound to its member lease, which lasts for the TTL and so detects its death.
"""
