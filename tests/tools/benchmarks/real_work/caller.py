"""The process that starts one program and sends it calls: ``caller ROW``.

It reads each step from stdin, and writes the figure to stdout.
"""

import os
import sys
import tempfile
from pathlib import Path

from tests.support.measured_processes import die_with, hear, say
from tests.tools.benchmarks.real_work.jobs import KILL_VARIABLE
from tests.tools.benchmarks.real_work.programs import PROGRAMS


def main(row: str) -> None:
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        kill_file = Path(folder, "kill")
        os.environ[KILL_VARIABLE] = str(kill_file)
        with PROGRAMS[row].start(Path(folder)) as load:
            say({"answer": "ready"})
            while (question := hear()) and question["step"] != "stop":
                if question["step"] == "rate":
                    say({"answer": load.rate(question["work_ms"], question["seconds"])})
                else:
                    lost = load.lost_in_kill(kill_file)
                    assert not kill_file.exists(), "no worker was killed"
                    say({"answer": lost})
    say({"answer": "stopped"})


if __name__ == "__main__":
    die_with(os.getppid())
    main(sys.argv[1])
