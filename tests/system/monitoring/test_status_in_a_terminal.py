"""``status`` fits its table to a terminal, and gives a pipe all columns."""

from contextlib import closing

from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.top.terminals import Terminal

THROUGH_A_PIPE = ("sh", "-c", '"$@" | cat', "sh")


def titles_in_terminal(cluster, columns, *prefix):
    command = run_cluster_command("status", "--name", cluster.name)
    with closing(Terminal(columns, 24, *prefix, *command, env={"COLUMNS": "60"})) as terminal:
        assert terminal.wait_for_end() == 0
        terminal.screen()
        lines = terminal.output.decode().splitlines()
    return next(line for line in lines if line.startswith("WORKER"))


def test_only_a_terminal_loses_columns():
    with LaunchedCluster("workers.demo:server1", "-w1") as cluster:
        narrow = titles_in_terminal(cluster, 80)
        whole = titles_in_terminal(cluster, 80, *THROUGH_A_PIPE)
    assert len(narrow) <= 80 < len(whole)
    assert narrow.split() == [*whole.split()[:9], "WHY"]
