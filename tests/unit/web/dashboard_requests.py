"""Requests that the tests send to a real dashboard."""

PAGES = ("/", "/page/main.js", "/page/page.css", "/metrics", "/healthz", "/status.json")
