"""The command ``call``: its arguments, its input, and how it prints replies."""
