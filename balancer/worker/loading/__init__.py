"""Find and import a handler, and inspect its code."""
