"""Handlers that compute with a native library while they are built, enough to start its threads.

Each imports its library itself, so this module needs none of them.
"""

import io
import json
import os
import random
import sys
import threading
from contextlib import suppress
from pathlib import Path

from tests.support.waiting import wait_until


class Model:
    """Answers with its result, the number of threads that computed it, and random numbers."""

    package = ""
    must_be_forked = True
    """False if it may start threads or processes of its own choice while it is built."""
    threads = 2
    """How many threads compute in a worker; None if the library chooses by the machine."""

    def __init__(self):
        import numpy

        random.seed(1), numpy.random.seed(1)
        self.rows = numpy.random.default_rng(1).standard_normal((20_000, 64), dtype="float32")
        self.targets = self.rows[:, 0] * self.rows[:, 1]
        self.built_in = int(os.readlink("/proc/self"))  # getpid() would rule out the template
        self.build()
        self.compute()

    def build(self):
        pass

    def setup(self):
        self.random = [random.random(), sys.modules["numpy"].random.rand()]
        if "torch" in sys.modules:
            self.random.append(sys.modules["torch"].rand(1).item())

    def __call__(self, _):
        return {
            "result": self.compute().ravel()[:100].tolist(),
            "threads": count_threads(self.compute),
            "random": self.random,
            "pid": os.getpid(),
            "is_forked": self.built_in != os.getpid(),
        }


class NumPy(Model):
    package = "numpy"

    def compute(self):
        return self.rows[:2000] @ self.rows[:4000].T


class ScikitLearn(Model):
    package = "sklearn"

    def build(self):
        from sklearn.ensemble import HistGradientBoostingRegressor

        self.model = HistGradientBoostingRegressor(max_iter=10, max_depth=3, random_state=1)
        self.model.fit(self.rows, self.targets)

    def compute(self):
        return self.model.predict(self.rows)


class ScikitLearnForestWithTwoJobs(ScikitLearn):
    def build(self):
        from sklearn.ensemble import RandomForestRegressor

        self.model = RandomForestRegressor(100, max_samples=100, n_jobs=2, random_state=1)
        self.model.fit(self.rows, self.targets)


class XGBoost(Model):
    package, jobs = "xgboost", None

    def build(self):
        from xgboost import XGBRegressor

        self.model = XGBRegressor(n_estimators=10, max_depth=3, n_jobs=self.jobs)
        self.model.fit(self.rows, self.targets)

    def compute(self):
        return self.model.predict(self.rows)


class XGBoostWithTwoJobs(XGBoost):
    must_be_forked, jobs = False, 2


class Onnx(Model):
    package, must_be_forked, threads = "onnxruntime", False, None

    def build(self):
        self.open_session(self.threads or 0)

    def open_session(self, threads):
        import onnxruntime
        from onnx.parser import parse_model

        model = parse_model("""<ir_version: 8, opset_import: ["" : 17]>
            product (float[N, K] a, float[M, K] b) => (float[N, M] c) {
                c = Gemm<transB = 1>(a, b)
            }""")
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = threads
        self.session = onnxruntime.InferenceSession(model.SerializeToString(), options)

    def compute(self):
        return self.session.run(None, {"a": self.rows[:2000], "b": self.rows[:4000]})[0]


class OnnxWithOneThread(Onnx):
    must_be_forked, threads = True, 1


class OnnxWithSessionInSetup(Onnx):
    must_be_forked, threads = True, 2

    def build(self):
        self.open_session(1)

    def setup(self):
        super().setup()
        self.open_session(2)


class PyTorch(Model):
    package = "torch"

    def build(self):
        import torch

        torch.manual_seed(1)
        self.model = torch.nn.Sequential(torch.nn.Linear(64, 256), torch.nn.GELU())
        self.inputs = torch.from_numpy(self.rows)

    def compute(self):
        return self.model(self.inputs).detach().numpy()


class PyTorchWithTwoThreads(PyTorch):
    must_be_forked = False

    def build(self):
        import torch

        torch.set_num_threads(2)
        super().build()


class Numba(Model):
    package, threads = "numba", 1

    def build(self):
        import numba

        self.sum_squares = numba.njit(lambda rows: (rows * rows).sum(axis=1))

    def compute(self):
        return self.sum_squares(self.rows)


class H5py(Model):
    package, threads = "h5py", 1

    def compute(self):
        import h5py

        with h5py.File(io.BytesIO(), "w") as file:
            return file.create_dataset("rows", data=self.rows)[:]


def count_threads(compute):
    """Return how many threads each use more than a sixth of the processor time of ``compute``."""
    used_ns, has_ended = {}, threading.Event()

    def read():
        for task in Path("/proc/self/task").iterdir():
            with suppress(OSError, IndexError):  # it has ended
                used_ns[int(task.name)] = int((task / "schedstat").read_text().split()[0])

    def watch():  # some threads live only during the call
        while not has_ended.wait(0.005):
            read()

    def others_are_asleep():
        others = {*os.listdir("/proc/self/task")} - {str(threading.get_native_id())}
        with suppress(OSError):  # one has ended
            return not any(") R " in Path(f"/proc/self/task/{n}/stat").read_text() for n in others)

    wait_until(others_are_asleep)  # new threads of OpenBLAS spin for a while, without work
    read()
    before_ns = dict(used_ns)
    (watcher := threading.Thread(target=watch)).start()
    # A short call is repeated, because the kernel adds to these times only now and then.
    while sum(used_ns.values()) - sum(before_ns.values()) < 50e6:
        compute()
        used_ns.pop(watcher.native_id, None)
    has_ended.set()
    watcher.join()
    read()
    shares = [
        ns - before_ns.get(task, 0) for task, ns in used_ns.items() if task != watcher.native_id
    ]
    return sum(share > sum(shares) / 6 for share in shares)


def application(name):
    """Return the handler of that name as a WSGI application, for gunicorn."""
    model = globals()[name]()

    def serve(environ, start_response):
        model.setup()
        body = json.dumps(model(None)).encode()
        start_response("200 OK", [("Content-Length", str(len(body)))])
        return [body]

    return serve
