"""The worker: the process that receives requests, calls the handler and sends the replies.

Start with ``request_loop.py``.
"""
