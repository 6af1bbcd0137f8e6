"""Options and steps for clusters that run the handlers of ``option_jobs.py``."""

from tests.support.cluster import command_here
from tests.support.clusters.steps import full_status
from tests.support.waiting import wait_until

JOBS = "tests.system.concurrency.option_jobs"
WAIT = f"{JOBS}:wait"
EIGHT = ("--concurrency", "8")


def running(cluster):
    return [(one["running"], one["concurrency"]) for one in full_status(cluster)["workers"]]


def hold(cluster, client, gate, number):
    """Send requests that wait for the gate, and return their numbers once all of them run."""
    numbers = [client.send({"until": gate.path}) for _ in range(number)]
    wait_until(lambda: sum(held or 0 for held, _ in running(cluster)) == number)
    return numbers


def command(cluster, *arguments):
    done = command_here(*arguments, "--name", cluster.name)
    assert done.returncode == 0, done.stderr
    return done.stdout
