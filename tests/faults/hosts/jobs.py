"""The handler of the workers. It records each run in the folder of its site."""

import os
import re
import time
from pathlib import Path

WORK_S = 0.01


def work(request):
    folder, label = Path(os.environ["SITE_FOLDER"]), os.environ["SITE_WORKER"]
    if request == "spin":
        (folder / f"{label}.spins").touch()
        re.match("(a+)+$", "a" * 64 + "b")  # C code that keeps the GIL
    with open(folder / f"{label}.runs", "a") as runs:
        runs.write(f"{request['number']}\n")
    if (hold := folder / f"{label}.hold-{request['once']}").exists():
        (folder / f"{label}.pid").write_text(str(os.getpid()))
        while hold.exists():
            time.sleep(0.02)
    time.sleep(WORK_S)
    return {"request": request, "worker": label}
