"""A function's signature is its contract: make arguments from a request, and check its result.

``docs/reference/arguments.md`` has the rules, and ``contract.py`` is the entry.
"""
