"""Parse Prometheus exposition text for assertions."""

from prometheus_client.parser import text_string_to_metric_families

Numbers = dict[tuple[str, ...], float]


def numbers_of(page: bytes, prefix: str, **same: str) -> Numbers:
    """Map (name without `prefix`, label values sorted by label name) to each sample's value.

    Asserts that every series is unique and has the labels in `same`, which are omitted from the keys.
    """
    found: Numbers = {}
    for family in text_string_to_metric_families(page.decode()):
        for sample in family.samples:
            assert same.items() <= sample.labels.items()
            labels = [value for name, value in sorted(sample.labels.items()) if name not in same]
            series = (sample.name.removeprefix(prefix), *labels)
            assert series not in found
            found[series] = sample.value
    return found
