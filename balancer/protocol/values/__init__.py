"""Pack and unpack the values of requests and results, with the Python types that msgpack lacks.

``payloads.py`` has the functions that other packages call. ``type_table.py`` and the modules with
its rows are loaded only when a value first needs them, and import neither NumPy, pandas nor
pydantic.
"""
