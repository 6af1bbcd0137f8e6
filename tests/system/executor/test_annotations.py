"""Functions that an Executor sends by value, with every kind of annotation."""

from textwrap import dedent

import pytest

from tests.system.executor.scripts import output_of

START = """
import balancer, dataclasses, threading, typing
lock = threading.Lock()  # it cannot be pickled, so an annotation must not bring the globals along
if typing.TYPE_CHECKING:
    from collections.abc import Sequence
"""
END = "\nwith balancer.Executor(1) as executor: print(executor.submit(job, [1, 2]).result())"

PROGRAMS = {
    "quoted name": "def job(items: 'Sequence[int]'): return sum(items)",
    "alias": """
        type Ids = list[int]
        def job(ids: Ids): return sum(ids) * (job.__annotations__["ids"].__value__ == list[int])
        """,
    "generic alias in another": """
        type Many[T] = list[T]
        type Ids = Many[int] | None
        def job[T](ids: Ids, more: Many[T] = ()): return sum(ids)
        """,
    "alias of an undefined name": "type Ids = Sequence[int]\ndef job(ids: Ids): return sum(ids)",
    "alias of a closure": """
        def make():
            type Ids = list[int]
            def job(ids: Ids) -> Ids: return sum(ids)
            return job
        job = make()
        """,
    "undefined bounds": """
        @dataclasses.dataclass
        class Box[T: Sequence]:
            items: T
        def job[T: (Sequence, int)](items: T): return sum(Box(items).items)
        """,
    "submodule that is not imported": """
        import wsgiref
        def job(items: wsgiref.types.WSGIEnvironment): return sum(items)
        """,
    "undefined name in a recursive function": """
        def job(items: Sequence[int], *, start=0):
            return items[0] + job(items[1:]) if items else start
        """,
    "undefined name in a closure": """
        def make(factor):
            def job(items: Sequence[int]): return factor * sum(items)
            return job
        job = make(1)
        """,
    "undefined names in a class": """
        @dataclasses.dataclass
        class Node:
            items: Sequence[int]
            next: Node | None = None
            def total(self, more: Sequence[int] = ()) -> int: return sum(self.items)
        def job(items): return Node(items).total()
        """,
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_function_of_a_script_without_a_guard_is_sent(tmp_path, name):
    script = START + dedent(PROGRAMS[name]) + END
    assert output_of(tmp_path, {"job.py": script}, "job.py").splitlines() == ["3"]
