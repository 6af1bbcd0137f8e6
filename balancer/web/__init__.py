"""The two web servers: the HTTP gateway (``gateway/``) and the dashboard (``dashboard/``).

The modules of this folder are what both share: starting the process, binding the address, speaking
HTTP and limiting clients.
"""
