"""A page of metrics, as Prometheus reads it."""

from __future__ import annotations

from prometheus_client.parser import text_string_to_metric_families

Numbers = dict[tuple[str, ...], float]


def numbers_of(page: bytes, prefix: str, **same: str) -> Numbers:
    """Every sample by its name without `prefix` and the values of its labels, in the order of their names; each is
    there once. All bear the labels `same`, which are left out."""
    found: Numbers = {}
    for family in text_string_to_metric_families(page.decode()):
        for sample in family.samples:
            assert same.items() <= sample.labels.items()
            labels = [value for name, value in sorted(sample.labels.items()) if name not in same]
            series = (sample.name.removeprefix(prefix), *labels)
            assert series not in found
            found[series] = sample.value
    return found
