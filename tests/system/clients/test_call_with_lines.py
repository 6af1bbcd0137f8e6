"""``call`` with lines on its standard input: they run together, and are printed in order."""

import signal
import subprocess
from contextlib import contextmanager

from balancer.client.map_plan import BUFFERED_WINDOWS
from balancer.client.window import IN_FLIGHT_MAX
from balancer.protocol.vocabulary import Reason
from tests.support.client.command_line import COMMAND, run
from tests.support.fakes.fake_balancer import Later, balancing, echo, failed, held, refused
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until


@contextmanager
def piped(address, *options):
    """Run the command with its errors in its output, so that the order of both shows."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with running([*COMMAND, "--connect", address, *options], bufsize=0, **pipes) as process:
        yield process


def ended(process):
    """End the input, and return the exit status and the remaining lines of the output."""
    output, _ = process.communicate(timeout=PATIENCE_S)
    return process.returncode, output.decode().splitlines()


def test_lines_run_together_and_their_results_and_errors_keep_their_order():
    def answer(asked):
        return failed("no good") if asked.payload == "bad" else held(asked)

    with balancing(answer) as up, piped(up.address) as process:
        process.stdin.write(b"a\nbad\n\n\xff\nb\nquick\n")
        up.wait_for(4)
        up.release()
        status, (a, bad, undecodable, *rest) = ended(process)
    assert (status, a, bad, rest) == (1, "a", "no good", ["b", "quick"])
    assert "line 4 is not UTF-8" in undecodable


def test_a_pipe_may_wait_for_each_answer_even_in_the_middle_of_a_line():
    with balancing() as up, piped(up.address) as process:
        for written, answer in [(b"1\n", b"1\n"), (b"2\n\n3", b"2\n"), (b"3\n", b"33\n")]:
            process.stdin.write(written)
            assert process.stdout.readline() == answer
        process.stdin.write(b"\0\n")
        assert b"line 5 has a zero byte" in process.stdout.readline()
        assert ended(process) == (1, [])


def test_a_later_line_of_a_pipe_does_not_wait_for_an_earlier_answer():
    with balancing(held) as up, piped(up.address) as process:
        for count, line in enumerate([b"a\n", b"b\n"], 1):
            process.stdin.write(line)
            up.wait_for(count)
        up.release()
        assert ended(process) == (0, ["a", "b"])


def test_only_a_bounded_number_of_lines_pass_a_slow_one():
    most = BUFFERED_WINDOWS * IN_FLIGHT_MAX
    with balancing(held) as up, piped(up.address) as process:
        process.stdin.write(b"slow\n" + b"quick\n" * 2 * most)
        up.wait_for(most)
        assert run("--connect", up.address, "quick")[0] == 0  # time for a line too many to arrive
        assert len(up.asked) == most + 1
        up.release()
        assert ended(process) == (0, ["slow", *["quick"] * 2 * most])


def test_the_lines_of_a_session_run_one_after_another():
    with balancing(lambda asked: Later(0.05, echo(asked))) as up:
        done = run("--connect", up.address, "--session-key", "ann", stdin="a\nb\nc\n")
    assert (done, up.most_open) == ((0, "a\nb\nc\n", ""), 1)
    assert {asked.header.key for asked in up.asked} == {"ann"}


def test_the_timeout_of_a_line_begins_when_a_worker_starts_on_it():
    with balancing() as up:
        run("--connect", up.address, "--timeout", f"{NEVER_S}s", "--route", "img", stdin="a\n")
    [header] = [asked.header for asked in up.asked]
    assert header.item_of
    assert header.route == "img"


def test_a_line_that_a_full_cluster_refuses_is_sent_again():
    refusals = [refused(Reason.QUEUE_FULL)] * 3
    with balancing(lambda asked: refusals.pop() if refusals else echo(asked)) as up:
        assert run("--connect", up.address, stdin="a\nb\n") == (0, "a\nb\n", "")
    assert len(up.asked) == 5


def test_ctrl_c_withdraws_the_open_lines():
    with balancing(held) as up, piped(up.address) as process:
        process.stdin.write(b"a\nb\n")
        up.wait_for(2)
        process.send_signal(signal.SIGINT)
        assert ended(process) == (130, [])
        wait_until(lambda: sorted(up.withdrawn) == ["a", "b"], what="both withdrawals")
        assert up.cancelled == []


def test_a_closed_output_ends_the_command_although_its_input_is_open():
    with balancing(held) as up, piped(up.address) as process:
        process.stdin.write(b"a\nb\n")
        up.wait_for(2)
        process.stdout.close()
        up.release("a")
        assert process.wait(PATIENCE_S) == 1
        wait_until(lambda: up.withdrawn == ["b"], what="the withdrawal")


def test_the_answers_before_an_unreadable_input_are_printed():
    with balancing(held) as up, piped(up.address) as process:
        process.stdin.write("a\n".encode("utf-16"))
        up.wait_for(1)
        process.stdin.write(b"x")  # half a character
        process.stdin.close()
        up.release()
        assert process.stdout.readline() == b"a\n"
        assert process.stdout.readline().startswith(b"The input cannot be read")
        assert process.wait(PATIENCE_S) == 1


def test_a_line_that_waits_for_a_cluster_says_so():
    with piped(free_address(), "--timeout", f"{NEVER_S}s") as process:
        process.stdin.write(b"a\n")
        assert process.stdout.readline().startswith(b"No cluster answers yet")
