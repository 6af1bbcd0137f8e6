"""Serve an ASGI or WSGI application in a worker."""
