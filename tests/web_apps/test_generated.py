"""Generated applications and their clients observe the same as under gunicorn or uvicorn.

``generated/program.py`` explains the steps of a program, and ``generated/differences.py`` lists
what is meant to differ. EXAMPLES_FACTOR=20 in the environment searches 20 times as long.
"""

import os
from contextlib import contextmanager

import pytest
from hypothesis import given, settings

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S
from tests.web_apps.generated import strategies
from tests.web_apps.generated.client import observe
from tests.web_apps.generated.differences import OTHER_CLIENTS, OTHER_OUTCOMES, OTHER_PROGRAMS
from tests.web_apps.servers import cluster, other_server

pytestmark = pytest.mark.system

INTERPRETER = "tests.web_apps.generated.interpreter"
SHRINKING_PATIENCE_S = 2.0
"""Once a test has failed, shorter waits let Hypothesis shrink a program that gets stuck."""


def examples(count):
    count *= int(os.environ.get("EXAMPLES_FACTOR", 1))
    return settings(max_examples=count, report_multiple_bugs=False)


class Pair:
    """A cluster and the usual server, each with one worker."""

    def __init__(self, ours, theirs):
        self.ours, self.theirs = ours, theirs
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
        for difference in OTHER_CLIENTS:
            program = difference(program)
        expected, found = self.expected(program), observe(self.ours, program, self.patience_s)
        self.ours.cluster.log()  # tracebacks would fill its pipe
        if found != expected:
            self.patience_s = SHRINKING_PATIENCE_S
        assert found == expected, f"\n{program}\nfound    {found}\nexpected {expected}"


@contextmanager
def pair_of(interface, server_name):
    with (
        other_server(server_name, f"{INTERPRETER}:buffered_{interface}") as theirs,
        cluster(f"{INTERPRETER}:{interface}", *LONG_TIMEOUTS, workers=1) as ours,
    ):
        yield Pair(ours, theirs)


@pytest.fixture(scope="module")
def wsgi():
    with pair_of("wsgi", "gunicorn") as pair:
        yield pair


@pytest.fixture(scope="module")
def asgi():
    with pair_of("asgi", "uvicorn") as pair:
        yield pair


def test_small_wsgi_programs_respond_as_under_gunicorn(wsgi):
    for program in strategies.small_programs("wsgi"):
        wsgi.compare(program)


def test_small_asgi_programs_respond_as_under_uvicorn(asgi):
    for program in strategies.small_programs("asgi"):
        asgi.compare(program)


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
