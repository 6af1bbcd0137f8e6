"""OpenTelemetry spans for a client's calls, and for each attempt of a worker to answer a request.
The modules that import OpenTelemetry are loaded only if the option ``otel`` is set."""
