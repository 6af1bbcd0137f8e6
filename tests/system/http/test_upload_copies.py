"""How many copies of a large upload the processes of a cluster hold at once."""

import random
import sys
import zlib
from pathlib import Path
from urllib.request import Request, urlopen

import psutil
import pytest

from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.support.web.gateway import gateway

SIZE_BYTES = 60_000_000
FORM = b'--limit\r\nContent-Disposition: form-data; name="f"; filename="f"\r\n\r\n%b\r\n--limit--'


def peak_bytes(pid):
    return 1024 * int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0])


def checksum(file: bytes):
    return zlib.crc32(file)


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize(
    ("kind", "template"),
    [("image/png", b"%b"), ("multipart/form-data; boundary=limit", FORM)],
    ids=["file", "form"],
)
def test_no_process_holds_three_copies(kind, template):
    file = random.Random(0).randbytes(SIZE_BYTES)
    others = psutil.Process().children(recursive=True)
    with gateway(f"{__name__}:checksum", "-w", "1", "--max-body", "100MiB", workers=1) as server:

        def upload(content):
            headers = {"Content-Type": kind, "X-Timeout": f"{NEVER_S}s"}
            request = Request(f"http://127.0.0.1:{server.port}/", template % content, headers)
            with urlopen(request, timeout=PATIENCE_S) as response:
                assert int(response.read()) == checksum(content)

        upload(b"small")
        processes = {*psutil.Process().children(recursive=True)} - {*others}
        before = {process.pid: peak_bytes(process.pid) for process in processes}
        upload(file)
        assert 1 < max(peak_bytes(pid) - before[pid] for pid in before) / SIZE_BYTES < 2.6
