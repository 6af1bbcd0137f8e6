"""A program that uses an Executor under gevent. Its argument says when gevent patches it."""

import os
import subprocess
import sys
import time
from multiprocessing import active_children


def patch_if(moment):
    if sys.argv[1] == moment:
        from gevent import monkey

        monkey.patch_all()


def wait_for(path):
    while not os.path.exists(path):
        time.sleep(0.01)
    return path


def crash_once():
    if not os.path.exists("crashed"):
        os.mkdir("crashed")
        os.system("sleep 100 >/dev/null 2>&1 &")  # It inherits the pipes of multiprocessing.
        os._exit(9)
    return "retried"


def use(executor):
    import gevent

    waiting = gevent.spawn(lambda: executor.submit(wait_for, "gate").result())
    calls = [gevent.spawn(lambda n: executor.submit(abs, n).result(), -n) for n in range(50)]
    assert [call.get() for call in calls] == list(range(50))
    os.mkdir("gate")
    assert waiting.get() == "gate"
    assert executor.submit(bytes, large := b"x" * 3_000_000).result() == large
    assert list(executor.map(bytes, medium := [b"x" * 60_000] * 50)) == medium
    print(type(executor.submit(os._exit, 9).exception()).__name__)
    # From its first subprocess on, gevent collects the exit code of every child.
    subprocess.run(["true"], check=True)
    print(type(executor.schedule(wait_for, ["never"], timeout=0.1).exception()).__name__)
    print(executor.submit(crash_once).result())


def main():
    patch_if("before-import")
    from balancer import Executor

    patch_if("after-import")
    with Executor(2, retries=1) as executor:
        patch_if("after-creation")
        use(executor)
    print(active_children(), flush=True)
    Executor(1).submit(print, "finished at the exit")


patch_if("also-in-workers")
if __name__ == "__main__":
    main()
