"""Read the metrics of a real dashboard."""

from prometheus_client.parser import text_string_to_metric_families


def metrics_of(page):
    """By name and the values of the labels, in the order of their names."""
    return {
        (sample.name, *(value for _, value in sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(page.get("/metrics").text)
        for sample in family.samples
    }
