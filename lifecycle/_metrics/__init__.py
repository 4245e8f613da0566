"""Metric types and Prometheus exposition, shared by all four packages.

Hot paths update plain integers. At scrape time, a `Collector` subclass yields them as samples of declared `Metric`
objects, and prometheus-client formats the text. Label values are fixed or pass through `LabelLimiter`, which bounds
cardinality.
"""
