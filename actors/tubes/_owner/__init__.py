"""Owner actors, each of which serves the tubes of one slot.

An `Owner` applies commands to its job store synchronously and holds each reply until the log has committed all earlier
changes. `WriteAdmission` checks for log space and job IDs first, so a command never fails halfway. State that must
survive an owner restart lives in its `Slot`.
"""
