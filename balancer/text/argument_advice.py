"""The advice that workers and the HTTP gateway give if a request does not fit a function."""

ADVICE_TO_UNPACK = "to fill its parameters by name, write @task(unpack=True)"
