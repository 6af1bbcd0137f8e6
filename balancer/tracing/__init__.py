"""OpenTelemetry spans for calls and attempts. Only ``otel`` loads the modules that make them."""
