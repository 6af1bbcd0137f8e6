"""Generated applications and their clients observe the same as under gunicorn or uvicorn.

``generated/program.py`` explains the steps of a program, and ``generated/differences.py`` lists
what is meant to differ. Each program runs in a cluster without and in one with ``--concurrency``.
EXAMPLES_FACTOR=20 in the environment searches 20 times as long.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S
from tests.support.web.servers import cluster, other_server
from tests.system.web_apps.generated import strategies
from tests.system.web_apps.generated.client import observe
from tests.system.web_apps.generated.differences import (
    OTHER_CLIENTS,
    OTHER_OUTCOMES,
    OTHER_PROGRAMS,
)

INTERPRETER = "tests.system.web_apps.generated.interpreter"
PROGRAMS_TOGETHER = 8
NO_SHRINKING = [Phase.generate]
"""Shrinking several programs takes minutes, and the message names the one that differs."""
SHRINKING_PATIENCE_S = 2.0
"""Once a test has failed, shorter waits let Hypothesis shrink a program that gets stuck."""


def examples(count, **options):
    count *= int(os.environ.get("EXAMPLES_FACTOR", 1))
    return settings(max_examples=count, report_multiple_bugs=False, **options)


def together(*kinds):
    return st.lists(st.one_of(kinds), min_size=PROGRAMS_TOGETHER, max_size=PROGRAMS_TOGETHER)


def with_other_clients(program):
    for difference in OTHER_CLIENTS:
        program = difference(program)
    return program


class Servers:
    """The usual server, a cluster, and a cluster with ``--concurrency``, each with one worker."""

    def __init__(self, theirs, plain, concurrent):
        self.theirs = theirs
        self.plain = plain
        self.concurrent = concurrent
        self.patience_s = PATIENCE_S

    def expected(self, program):
        changed = program
        for difference in OTHER_PROGRAMS:
            changed = difference(changed)
        outcome = observe(self.theirs, changed, self.patience_s)
        assert not any("STUCK" in line for line in outcome.journal), "the program is wrong"
        for difference in OTHER_OUTCOMES:
            outcome = difference(program, outcome)
        return outcome

    def compare(self, program):
        """Run the program on all three servers at the same time."""
        program = with_other_clients(program)
        with ThreadPoolExecutor() as threads:
            plain = threads.submit(observe, self.plain, program, self.patience_s)
            concurrent = threads.submit(observe, self.concurrent, program, self.patience_s)
            expected = self.expected(program)
        self._check(self.plain, program, plain.result(), expected)
        self._check(self.concurrent, program, concurrent.result(), expected)

    def compare_together(self, programs):
        """Run the programs at the same time in one worker. Each must behave as it does alone."""
        programs = [with_other_clients(program) for program in programs]
        with ThreadPoolExecutor(len(programs)) as threads:
            runs = [
                threads.submit(observe, self.concurrent, program, self.patience_s)
                for program in programs
            ]
            outcomes = [self.expected(program) for program in programs]
        for program, run, expected in zip(programs, runs, outcomes, strict=True):
            self._check(self.concurrent, program, run.result(), expected)

    def _check(self, server, program, found, expected):
        server.cluster.log()  # tracebacks would fill its pipe
        if found != expected:
            self.patience_s = SHRINKING_PATIENCE_S
        how = "with" if server is self.concurrent else "without"
        assert found == expected, (
            f"{how} --concurrency\n{program}\nfound    {found}\nexpected {expected}"
        )


@contextmanager
def servers_of(interface, server_name):
    app = f"{INTERPRETER}:{interface}"
    with (
        other_server(server_name, f"{INTERPRETER}:buffered_{interface}") as theirs,
        cluster(app, *LONG_TIMEOUTS, workers=1) as plain,
        cluster(app, *LONG_TIMEOUTS, "--concurrency", "16", workers=1) as concurrent,
    ):
        yield Servers(theirs, plain, concurrent)


@pytest.fixture(scope="module")
def wsgi():
    with servers_of("wsgi", "gunicorn") as servers:
        yield servers


@pytest.fixture(scope="module")
def asgi():
    with servers_of("asgi", "uvicorn") as servers:
        yield servers


def test_small_wsgi_programs_respond_as_under_gunicorn(wsgi):
    for program in strategies.small_programs("wsgi"):
        wsgi.compare(program)


def test_small_asgi_programs_respond_as_under_uvicorn(asgi):
    for program in strategies.small_programs("asgi"):
        asgi.compare(program)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("client", ["closes", "resets"])
@pytest.mark.parametrize("moment", strategies.DISCONNECTS)
def test_an_asgi_application_learns_that_its_client_has_left(asgi, moment, client):
    asgi.compare(strategies.DISCONNECTS[moment]._replace(client=client))


@examples(200)
@given(program=strategies.wsgi_with_patient_client())
def test_generated_wsgi_programs_behave_as_under_gunicorn_if_the_client_waits(wsgi, program):
    wsgi.compare(program)


@examples(100)
@given(program=strategies.wsgi_with_leaving_client())
def test_generated_wsgi_programs_behave_as_under_gunicorn_if_the_client_leaves(wsgi, program):
    wsgi.compare(program)


@examples(200)
@given(program=strategies.asgi_with_patient_client())
def test_generated_asgi_programs_behave_as_under_uvicorn_if_the_client_waits(asgi, program):
    asgi.compare(program)


@examples(20)  # an application learns of it only after a silence
@given(program=strategies.asgi_with_leaving_client())
def test_generated_asgi_programs_behave_as_under_uvicorn_if_the_client_leaves(asgi, program):
    asgi.compare(program)


@examples(10, phases=NO_SHRINKING)
@given(
    programs=together(strategies.wsgi_with_patient_client(), strategies.wsgi_with_leaving_client())
)
def test_generated_wsgi_programs_that_share_a_worker_behave_as_under_gunicorn(wsgi, programs):
    wsgi.compare_together(programs)


@examples(10, phases=NO_SHRINKING)
@given(
    programs=together(strategies.asgi_with_patient_client(), strategies.asgi_with_leaving_client())
)
def test_generated_asgi_programs_that_share_a_worker_behave_as_under_uvicorn(asgi, programs):
    asgi.compare_together(programs)
