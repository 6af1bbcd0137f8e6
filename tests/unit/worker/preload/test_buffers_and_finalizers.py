"""A template leaves its workers no buffer to write again and no finalizer to run."""

import gzip
import weakref

from balancer.worker.preload import buffers_and_finalizers


def let_find(monkeypatch, **by_module):
    """Let the search for objects find only these, so that pytest's own stay as they are."""
    monkeypatch.setattr(
        buffers_and_finalizers, "instances_of", lambda module, *_: by_module.get(module, [])
    )


def test_files_are_flushed_unless_gzip_writes_to_them(monkeypatch, tmp_path):
    with open(tmp_path / "log", "w") as log, open(tmp_path / "log.gz", "wb") as below:
        log.write("imported")
        with gzip.GzipFile(fileobj=below, mode="wb") as compressed:
            let_find(monkeypatch, io=[log, below], gzip=[compressed])
            buffers_and_finalizers.flush_buffers()
            assert (tmp_path / "log").read_text() == "imported"
            assert (tmp_path / "log.gz").read_bytes() == b""


def test_a_finalizer_stays_alive_but_does_not_run_at_the_exit(monkeypatch):
    finalizer = weakref.finalize(owner := set(), int)
    let_find(monkeypatch, weakref=[finalizer])
    buffers_and_finalizers.disarm_finalizers()
    assert not finalizer.atexit
    assert finalizer.detach()[0] is owner
