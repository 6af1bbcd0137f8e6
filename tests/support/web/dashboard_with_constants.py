"""Run the dashboard with other constants. The first argument has their values by name, as JSON."""

import json
import pkgutil
import runpy
import sys

if __name__ == "__main__":
    for name, value in json.loads(sys.argv.pop(1)).items():
        path, _, attribute = name.rpartition(".")
        owner = pkgutil.resolve_name(path)
        assert hasattr(owner, attribute), name
        setattr(owner, attribute, value)
    runpy.run_module("balancer.web.dashboard", run_name="__main__")
