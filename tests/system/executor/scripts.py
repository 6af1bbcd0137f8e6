"""Run a script that uses an Executor."""

import subprocess
import sys
from textwrap import dedent

from tests.support.waiting import PATIENCE_S


def output_of(folder, files, *arguments, **options):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(dedent(text))
    options |= {"cwd": folder, "capture_output": True, "text": True, "timeout": PATIENCE_S}
    shown = subprocess.run([sys.executable, *arguments], **options)
    return shown.stdout + shown.stderr
