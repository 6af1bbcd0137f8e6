"""The core: every decision of the balancer, in pure code that uses no clock, socket or file.

The same events at the same times always give the same actions. Start with ``dispatcher.py``.
"""
