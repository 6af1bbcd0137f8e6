"""OpenTelemetry spans for calls and attempts. The modules that import OpenTelemetry are loaded only
if the option ``otel`` is set."""
