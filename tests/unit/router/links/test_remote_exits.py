"""A supervisor tells how its worker has ended, and the next process tells where."""

import selectors
import socketserver

import pytest

from balancer.protocol.wire.supervisor_messages import Answer
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.exit_question import encode_answer, name_in, name_of
from balancer.router.links.remote_exits import RemoteExits
from balancer.router.links.worker_socket import Target
from tests.support.fakes.old_workers import serving
from tests.support.waiting import wait_until
from tests.unit.router.links.linking import WORKER

NAME = name_of(b"token")


def ask(answer):
    """Ask a supervisor that gives this answer. Return the asker, the exit and ``is_crash``."""
    results = []

    class Supervisor(socketserver.StreamRequestHandler):
        def handle(self):
            is_known = name_in(self.rfile.read(len(GREETING))) == NAME
            self.wfile.write(GREETING + answer * is_known)

    def turn():
        for key, _ in selector.select(0.01):
            key.data()

    with serving(Supervisor) as address, selectors.DefaultSelector() as selector:
        exits = RemoteExits(selector, lambda delay_s, call: None)
        exits.ask(Target(WORKER, address, kill_token=b"token"), lambda *told: results.append(told))
        (result,) = wait_until(lambda: results, what="an answer", step=turn)
        assert not selector.get_map()
    return exits, *result


@pytest.mark.parametrize(
    ("code", "how", "is_crash"),
    [
        (-11, "killed by SIGSEGV", True),
        (7, "exited with code 7", True),
        (-9, "killed by SIGKILL", False),
    ],
)
def test_the_exit_code_tells_a_crash_from_a_kill(code, how, is_crash):
    _, exit, told = ask(encode_answer(code))
    assert (exit.how, exit.where, told) == (how, "", is_crash)


def test_without_an_exit_code_the_death_counts_as_a_kill():
    assert ask(b"")[1:] == (None, False)


def test_the_place_is_taken_only_from_an_answer_about_this_death():
    exits, exit, _ = ask(encode_answer(-11))
    exits.add_place(WORKER.slot, Answer())
    exits.add_place(WORKER.slot, Answer(last_death=f"{name_of(b'older').hex()} in old (a.py:1)"))
    exits.add_place("other", Answer(last_death=f"{NAME.hex()} in other (b.py:2)"))
    assert exit.where == ""
    exits.add_place(WORKER.slot, Answer(last_death=f"{NAME.hex()} in parse (\x1bjobs.py:4)"))
    assert exit.where.startswith("in parse (")
    assert exit.where.isprintable()
