"""Run the soak: ``python -m tests.faults.soak --help``."""

import sys

from tests.faults.soak.run import main

sys.exit(main())
