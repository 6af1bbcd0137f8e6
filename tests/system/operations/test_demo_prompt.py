"""The demo in a terminal: it answers what is typed, and leaves the terminal as it was."""

import os
import re
import shlex
import signal
import subprocess
import termios
from contextlib import closing, contextmanager, suppress
from itertools import count

import pytest

from balancer.protocol.control.queries import NotRunning, ask
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.clusters.cluster_processes import children_of
from tests.support.manual.pages import README
from tests.support.manual.reader import as_pattern
from tests.support.ports import free_address
from tests.support.processes import PROJECT, is_alive, is_stopped
from tests.support.top.terminals import Terminal
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.skipif(not os.path.exists("/proc"), reason="finds the prompt in /proc")

HELLO = "Load Balancer: Hello, welcome to the Load Balancer."
CTRL_C, CTRL_D, CTRL_Z = "\x03", "\x04", "\x1a"
_numbers = count()


class Demo:
    def __init__(self):
        self.name, self.address = f"demo-{os.getpid()}-{next(_numbers)}", free_address()
        options = "--name", self.name, "--bind", self.address, *LONG_TIMEOUTS
        self.command = run_cluster_command(*options)

    def status(self):
        return ask(self.name, "status", PATIENCE_S)

    def launcher(self):
        return self.status()["cluster"]["launcher_pid"]

    def workers(self):
        return [worker["pid"] for worker in self.status()["workers"]]

    def prompts(self):
        return [*filter(is_alive, children_of(self.launcher(), "balancer.client.demo_prompt"))]

    def answers(self):
        with plain_client(self.address) as client:
            return client.ask("bye")["status"] == 200


@pytest.fixture
def demo():
    yield (demo := Demo())
    with suppress(NotRunning):
        os.kill(demo.launcher(), signal.SIGKILL)


@contextmanager
def at_prompt(demo, columns=200):
    with closing(Terminal(columns, 50, *demo.command, env={})) as terminal:
        terminal.wait_for("You:")
        yield terminal


@contextmanager
def shell(*command):
    with closing(Terminal(200, 100, *command, env={"PS1": "shell> ", "HISTFILE": ""})) as terminal:
        terminal.wait_for("shell>")
        yield terminal


def last_row(screen):
    return screen.rstrip().rpartition("\n")[2]


def has_modes_as_found(terminal):
    return termios.tcgetattr(terminal.theirs) == terminal.found


def test_it_answers_as_the_readme_shows(demo):
    [dialogue] = [block.text for block in README.blocks if block.is_a_dialogue]
    with at_prompt(demo) as terminal:
        terminal.wait_until(lambda screen: screen.count("ready after") == 3)
        words = re.findall(r"^You: (.*\n)", dialogue, re.M)
        terminal.press("".join(words))
        screen = terminal.wait_until(lambda screen: screen.count("[status") == len(words))
    without_log = re.sub(r"(?m)^\d\d:.*\n", "", screen)
    assert re.match(as_pattern(dialogue), without_log), screen


@pytest.mark.parametrize("keys", ["exit\n", "EXIT\n", f"half a wo{CTRL_C}"])
def test_exit_and_ctrl_c_stop_the_cluster(demo, keys):
    with at_prompt(demo) as terminal:
        terminal.press(keys)
        assert terminal.wait_for_end() == 0
        assert last_row(terminal.screen()).endswith("cluster     stopped")
        assert "hurrying" not in terminal.screen()
        assert "Traceback" not in terminal.screen()
        assert has_modes_as_found(terminal)


def test_the_log_appears_above_what_is_being_typed(demo):
    with at_prompt(demo) as terminal:
        terminal.press("helx\x7f\x1b[A")
        terminal.wait_for("You: hel\n")
        os.kill(demo.workers()[0], signal.SIGKILL)
        terminal.wait_for("killed by SIGKILL", "You: hel\n")
        terminal.press("lo\n")
        screen = terminal.wait_for(HELLO)
    assert "\nYou: hello\n" in screen
    assert all(re.match(r"\d\d:|You:|Load|  \[|$", row) for row in screen.splitlines()), screen


def test_the_log_goes_on_while_the_prompt_waits(demo):
    with at_prompt(demo) as terminal:
        terminal.wait_until(lambda screen: screen.count("ready after") == 3)
        first, _, last = demo.workers()
        os.kill(first, signal.SIGSTOP)
        terminal.press("hello\n")
        wait_until(lambda: demo.status()["workers"][0]["state"] == "busy")
        os.kill(last, signal.SIGKILL)
        assert HELLO not in terminal.wait_for("killed by SIGKILL")
        os.kill(first, signal.SIGCONT)
        terminal.wait_for(HELLO)


def test_the_log_says_why_there_is_no_prompt():
    with LaunchedCluster() as cluster:
        assert "uv run" in cluster.wait_for_log("no prompt")


def test_the_end_of_the_input_ends_only_the_prompt(demo):
    with at_prompt(demo) as terminal:
        terminal.press(CTRL_D)
        terminal.wait_for("The prompt has ended")
        assert has_modes_as_found(terminal)
        assert demo.answers()
        terminal.press(CTRL_C)
        assert terminal.wait_for_end() == 0
        terminal.wait_for("cluster     stopped")


@pytest.mark.job_control
@pytest.mark.parametrize("victim", ["prompt", "launcher"])
def test_the_terminal_is_restored_after_a_kill(demo, victim):
    with shell("sh", "-i") as terminal:  # unlike bash, it may leave the modes as they are
        terminal.press(f"{shlex.join(demo.command)}\n")
        terminal.wait_for("You:")
        [prompt] = demo.prompts()
        os.kill(prompt if victim == "prompt" else demo.launcher(), signal.SIGKILL)
        wait_until(lambda: not is_alive(prompt))
        if victim == "prompt":
            command_here("stop", "--name", demo.name)
            terminal.wait_for("cluster     stopped")
        terminal.press("stty -a; echo $((6 * 7))nd\n")
        assert re.search(r" icanon .* echo ", terminal.wait_for("42nd"))


@pytest.mark.job_control
def test_in_the_background_it_serves_with_the_same_workers_and_leaves_the_keys_to_the_shell(demo):
    with shell("bash", "--norc", "-i") as terminal:
        terminal.press(f"stty tostop; {shlex.join(demo.command)}\n")
        terminal.wait_until(lambda screen: "You:" in screen and screen.count("ready after") == 3)
        launcher, workers = demo.launcher(), demo.workers()
        terminal.press(CTRL_Z)
        terminal.wait_for("Stopped")
        terminal.press("bg\n")
        wait_until(lambda: not is_stopped(launcher))
        terminal.press("sleep 0.3\necho $((6 * 7))nd\n")
        terminal.wait_for("42nd")
        assert demo.answers()
        assert demo.workers() == workers
        terminal.press("fg\n")
        terminal.wait_until(lambda screen: last_row(screen) == "You:")
        terminal.press("hello\n")
        assert "SIGTT" not in terminal.wait_for(HELLO)


@pytest.mark.parametrize("line", ["{} </dev/null; true", "{} 2>&1 | cat", "{}; true"])
def test_there_is_no_prompt_unless_the_terminal_is_the_demos_own(demo, line):
    command = line.format(shlex.join(demo.command))
    with closing(Terminal(250, 50, "sh", "-c", command, env={})) as terminal:
        terminal.wait_for("try it in another terminal")
        assert demo.prompts() == []


def test_without_a_prompt_the_log_names_a_command_that_works():
    with LaunchedCluster(*LONG_TIMEOUTS) as cluster:
        command = cluster.wait_for_log("try it").partition("terminal: ")[2]
        printed = subprocess.check_output(command, shell=True, cwd=PROJECT, text=True)
    assert printed.startswith("Hello, welcome")


def test_a_cluster_of_ones_own_has_no_prompt(demo):
    demo.command += ["workers.demo:echo", "-w", "1"]
    with closing(Terminal(200, 50, *demo.command, env={})) as terminal:
        terminal.wait_for("ready on")
        assert demo.prompts() == []
