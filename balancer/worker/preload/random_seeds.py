"""Keep forked workers from drawing the same random numbers."""

import sys


def seed_generators() -> None:
    """Seed the global generators of NumPy and PyTorch. ``random`` does that itself at a fork."""
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed()
    if "torch" in sys.modules:
        sys.modules["torch"].seed()
