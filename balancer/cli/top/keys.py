"""What the keys of the terminal view do."""

COMMANDS = {"u": "ready"}
"""Commands for the selected worker that are sent at once."""
COMMANDS_TO_CONFIRM = {"d": "drain", "r": "restart", "x": "kill", "K": "kill"}
"""Commands for the selected worker that the user must confirm."""
PAGE = 10
STEPS = {"up": -1, "k": -1, "down": 1, "j": 1, "page up": -PAGE, "page down": PAGE}
"""How far each key moves the selection."""
