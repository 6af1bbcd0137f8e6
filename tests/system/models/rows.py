"""A batch handler that returns its rows in various containers."""

import numpy


class Tensor:
    """Has what a tensor of PyTorch has, and like it no ``__array_interface__``."""

    def __init__(self, values):
        self._values = numpy.asarray(values)
        self.ndim = self._values.ndim

    def __len__(self):
        return len(self._values)

    def __getitem__(self, index):
        return Tensor(self._values[index])

    def tolist(self):
        return self._values.tolist()


class Frame:
    """Has the length of its rows but yields its columns, like a data frame."""

    columns = ("only",)

    def __len__(self):
        return 1

    def __iter__(self):
        return iter(self.columns)


class Rows:
    def batch(self, requests):
        return {
            "tensor": Tensor([[1, 2]] * len(requests)),
            "range": range(7, 7 + len(requests)),
            "scalar": Tensor(1),
            "frame": Frame(),
            "map": {"key": 1},
            "set": {1},
            "text": "x",
            "tuple": ([1],),
        }[requests[0]]
