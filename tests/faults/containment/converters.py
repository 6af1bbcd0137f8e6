"""The handler of ``tests.faults.containment``: ffmpeg and Chromium, used well and badly."""

import os
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from balancer import current
from tests.support.containment.jobs import grow

CHROMIUM = [
    *("chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run"),
    *("--disable-background-networking", "--disable-component-update", "--disable-sync"),
    *(["--no-sandbox"] if os.geteuid() == 0 else []),
]
FFMPEG = ["ffmpeg", "-v", "error", "-nostdin", "-f", "lavfi"]
QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}


def convert(program, fault, signal_file):
    """Return the size of a result. With a fault, leave the program running and end badly."""
    folder = current().temp_dir
    if not fault:
        return _video(folder) if program == "ffmpeg" else _page(folder)
    # Only a run that unwinds can remove a TemporaryDirectory.
    with tempfile.TemporaryDirectory(prefix=f"{fault}-") as own:
        started = _endless_video(Path(own)) if program == "ffmpeg" else _frozen_browser(folder)
        Path(signal_file).write_text(str(os.getpid()))
        if fault == "segfault":
            os.kill(os.getpid(), signal.SIGSEGV)
        kept = grow(2000) if fault == "memory" else None
        return started.wait(), kept


def _video(folder):
    result = folder / "out.gif"
    subprocess.run([*FFMPEG, "-i", "testsrc=size=32x32:duration=0.2", result], check=True)
    return result.stat().st_size


def _endless_video(folder):
    """Start an ffmpeg that adds 2,000 files a second to the folder."""
    source = "-re", "-i", "testsrc=size=32x32:rate=2000"
    program = subprocess.Popen(["timeout", "300", *FFMPEG, *source, folder / "%d.bmp"])
    _wait_for(folder / "100.bmp")
    return program


def _browser(folder, *arguments, **options):
    (folder / "page.html").write_text("<p>hello</p>")
    command = [*CHROMIUM, f"--user-data-dir={folder}/profile", *arguments, folder / "page.html"]
    return subprocess.Popen(command, start_new_session=True, **options)


def _page(folder):
    browser = _browser(folder, "--dump-dom", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    page = browser.communicate()[0]
    assert b"hello" in page
    return len(page)


def _frozen_browser(folder):
    browser = _browser(folder, "--remote-debugging-port=0", **QUIET)
    _wait_for(folder / "profile" / "DevToolsActivePort")
    os.killpg(browser.pid, signal.SIGSTOP)
    return browser


def _wait_for(path):
    while not path.exists():
        time.sleep(0.01)
