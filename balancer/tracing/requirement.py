"""Check that the OpenTelemetry API is installed, without importing it."""

lazy from importlib.util import find_spec

from balancer.system.text.run_and_install_commands import how_to_install


def missing_api() -> str:
    """Return an error text if the package ``opentelemetry-api`` is missing, else an empty text."""
    if find_spec("opentelemetry") and find_spec("opentelemetry.trace"):
        return ""
    return f"the option 'otel' needs the extra 'otel': {how_to_install('opentelemetry-api')}"
