"""Explain why ``balancer.client`` is missing: a project's own ``balancer`` hides this package.

Python finds this file under that name only if the project's ``balancer`` has no ``client``.
"""

import sys

import balancer

_EXPLANATION = (
    f"{next(iter(balancer.__path__))} hides the package 'balancer' of failover-cluster: rename "
    "that folder, or start your program in another directory"
)

if __name__ == "__main__":
    sys.exit(f"error: {_EXPLANATION}")
raise ImportError(_EXPLANATION)
