"""Tube server benchmarks, compared with beanstalkd."""
