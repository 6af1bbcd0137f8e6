"""A batch of items outlasts every fault (P1, P6, P9). Begin with ``promise.py``.

Each way to send has a test file of its own, because only whole files run side by side.
"""
