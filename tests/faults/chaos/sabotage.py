"""Bugs on purpose: each breaks a copy of the project, and the checker must find it there.

``python -m tests.faults.chaos --sabotage NAME`` plays one of them, ``all`` every one.
"""

import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.processes import PROJECT
from tests.support.waiting import NEVER_S

SECONDS = 5.0
PACE = 8.0


@dataclass(frozen=True, slots=True)
class Edit:
    """``new`` in place of ``old``, which must be there just once."""

    file: str
    old: str
    new: str


@dataclass(frozen=True, slots=True)
class Sabotage:
    check: str
    """Which one is to find it."""
    faults: str
    edits: tuple[Edit, ...]


_HURRY = Edit("tests/faults/chaos/run.py", "\nGOODS = 1000\n", "\nGOODS = 200\n")
"""What is to be found is found before the last good requests, or by a few of them."""
_IMPATIENT = Edit(
    "tests/faults/chaos/run.py", "HEAL_TIMEOUT_S = PATIENCE_S", "HEAL_TIMEOUT_S = 4.0"
)
_GIVE_UP = (
    Edit("tests/faults/chaos/configuration.py", "PATIENT_S = 120.0", "PATIENT_S = 10.0"),
    Edit("tests/faults/chaos/client.py", "GIVE_UP_AFTER_S = PATIENCE_S", "GIVE_UP_AFTER_S = 1.0"),
)
"""For a bug that loses replies: every kind of client gives up before the run stops waiting."""
_JOBS = "tests/faults/chaos/jobs.py"
_RELOADING = "tests/faults/chaos/reloading.py"
_FAILOVER = "balancer/router/core/outcomes/failover.py"
_FRONTEND = "balancer/router/clients/frontend.py"
_RESENT = "balancer/router/core/scheduling/resent_calls.py"

SABOTAGES: dict[str, Sabotage] = {
    "two-replies": Sabotage(
        "C1",
        "empty",
        (
            Edit(
                _FRONTEND,
                "        body = reply_encoding.encode_refusal(action, header.id, name)\n",
                "        body = reply_encoding.encode_refusal(action, header.id, name)\n"
                "        self.router.send(client, envelope, body)\n",
            ),
        ),
    ),
    "anothers-body": Sabotage(
        "C2",
        "empty",
        (
            Edit(
                _JOBS,
                "        return execution.body\n\n    @",
                "        body = getattr(self, '_last', execution.body)\n"
                "        self._last = execution.body\n"
                "        return body\n\n    @",
            ),
        ),
    ),
    "swapped-envelopes": Sabotage(
        "C2",
        "empty",
        (
            Edit(
                _FRONTEND,
                "            if not self.router.send(client, envelope, body):\n",
                "            held, self._held = getattr(self, '_held', None), None\n"
                "            if held is not None:\n"
                "                self._send(held[0], body)\n"
                "                self._send(request, held[1])\n"
                "            elif self.open_requests:\n"
                "                self._held = request, body\n"
                "            elif not self.router.send(client, envelope, body):\n",
            ),
            *_GIVE_UP,  # the last reply that is held may never be sent
        ),
    ),
    "two-at-a-time": Sabotage(
        "C3", "empty", (Edit(_JOBS, " at=time.monotonic(),\n", " at=time.monotonic() + 0.05,\n"),)
    ),
    "once-is-often": Sabotage(
        "C4",
        "crash",
        (
            Edit(
                "tests/faults/chaos/request_kinds.py", "0.005, dice.random() < 0.3", "0.005, True"
            ),
            Edit(
                "balancer/router/core/requests/failed_attempts.py",
                "request.arrival.once and failure not in SAFE_FOR_ONCE",
                "False",
            ),
        ),
    ),
    "made-up-answers": Sabotage(
        "C5", "empty", (Edit(_JOBS, "digest=body and digest(body)", "digest=None"),)
    ),
    "answers-of-nobody": Sabotage(
        "C5",
        "empty",
        (
            Edit(
                _FRONTEND,
                "reply_encoding.encode_refusal(action, header.id, name)",
                "reply_encoding.msgpack.packb({'status': 200, 'body': 'made up'})",
            ),
        ),
    ),
    "it-never-ran": Sabotage(
        "C6",
        "crash,hang",
        (
            Edit(
                "balancer/router/clients/reply_encoding.py",
                '"may_have_run": refuse.may_have_run',
                '"may_have_run": False',
            ),
        ),
    ),
    "late-replies": Sabotage(
        "C7",
        "empty",
        (
            Edit(
                "balancer/router/core/requests/requests.py",
                "        deadline = limits.deadline(now, event.timeout_s)\n",
                "        deadline = limits.deadline(now, event.timeout_s) + 2.0\n",
            ),
            Edit("tests/faults/chaos/request_kinds.py", "dice.uniform(0.02, 0.3)", "0.9"),
        ),
    ),
    "stale-work": Sabotage(
        "C8",
        "stop",
        (
            Edit("balancer/worker/calls/decoding.py", "now >= expires_at:", "False:"),
            # Only a worker that is frozen before it begins a request shows the bug.
            Edit("tests/faults/chaos/schedule.py", '"stop": 0.12', '"stop": 0.3'),
            Edit("tests/faults/chaos/request_kinds.py", "throw < 0.02", "True"),
            Edit("tests/faults/chaos/request_kinds.py", "dice.uniform(0.02, 0.3)", "0.002"),
            # Too short for the worker to be given up, long enough for most deadlines to pass.
            Edit("tests/faults/chaos/faults.py", "dice.uniform(0.1, 4.0)", "1.3"),
            Edit("tests/faults/chaos/configuration.py", "TIMEOUT_S = 1.0", "TIMEOUT_S = 3.0"),
        ),
    ),
    "one-strike": Sabotage(
        "C9",
        "kill,crash",
        (
            Edit(
                _FAILOVER,
                "if self._is_poison(request):",
                "if request.suspicion.strikes:",
            ),
        ),
    ),
    "plain-clients-fail": Sabotage(
        "C9",
        "kill,crash",
        (
            Edit(
                _FRONTEND,
                "            header.once,\n",
                "            header.once or not call_id_in(envelope),\n",
            ),
        ),
    ),
    "forgotten-after-death": Sabotage(
        "C9",
        "kill",
        (
            Edit(
                _FAILOVER,
                "        if is_ending:\n",
                "        if failure is AttemptFailure.DIED:\n"
                "            return\n"
                "        if is_ending:\n",
            ),
            # All workers are busy, so each kill hits a request.
            Edit("tests/faults/chaos/request_kinds.py", "WORK_MAX_S = 0.008", "WORK_MAX_S = 0.2"),
            *_GIVE_UP,
        ),
    ),
    "poison-for-all": Sabotage(
        "C10",
        "crash",
        (
            Edit(
                _FAILOVER,
                "if self._is_poison(request):",
                "if False:",
            ),
        ),
    ),
    "never-restarted": Sabotage(
        "C11",
        "kill",
        (
            Edit("balancer/system/process/restart_policy.py", "return 0.0", "return 3600.0"),
            _IMPATIENT,
        ),
    ),
    "never-dialed-again": Sabotage(
        "C11",
        "kill",
        (
            Edit(
                "balancer/launcher/workers/worker_slot.py",
                "self.pool, process)\n        self.processes.connect(process)\n",
                "self.pool, process)\n"
                "        if not self.death_record.restarts or self.name[-1] != '1':\n"
                "            self.processes.connect(process)\n",
            ),
            _IMPATIENT,
        ),
    ),
    "leak": Sabotage(
        "C12",
        "empty",
        (
            Edit(
                _FRONTEND,
                "        body = reply_encoding.encode_answer(",
                "        self.__dict__.setdefault('_kept', []).append(b'x' * 60_000)\n"
                "            body = reply_encoding.encode_answer(",
            ),
            _IMPATIENT,
        ),
    ),
    "files-left": Sabotage(
        "C12",
        "empty",
        (Edit("balancer/protocol/control/runtime_directory.py", "self.path.rmdir()", "pass"),),
    ),
    "hangup-unheard": Sabotage(
        "C13",
        "reload",
        (
            Edit(
                "balancer/launcher/launcher.py",
                "            self._reload.request()\n",
                "            pass\n",
            ),
            Edit(
                "tests/faults/chaos/reloading.py",
                "FOLLOW_TIMEOUT_S = PATIENT_S",
                "FOLLOW_TIMEOUT_S = 5.0",
            ),
            Edit(
                "tests/faults/chaos/reloading.py",
                "REFUSE_TIMEOUT_S = PATIENT_S",
                "REFUSE_TIMEOUT_S = 2.0",
            ),
        ),
    ),
    "failover-before-the-end": Sabotage(
        "C16",
        "hang",
        (
            Edit(_FAILOVER, "        if is_ending:\n", "        if False:\n"),
            # A slow kill is harmless by itself. A quick one often comes before the next run.
            Edit(
                "balancer/launcher/workers/worker_process.py",
                "self._containment.end(may_unwind=may_unwind)",
                "self._timer.set(0.5, lambda: self._containment.end(may_unwind=may_unwind))",
            ),
        ),
    ),
    "resent-runs-again": Sabotage(
        "C16", "cut", (Edit(_RESENT, "runs = self._runs_with_a_limit()", "runs = {}"),)
    ),
    "resent-runs-again-unnoticed": Sabotage(
        "C16", "cut-unnoticed", (Edit(_RESENT, "runs = self._runs_with_a_limit()", "runs = {}"),)
    ),
    "inherited-runs-forgotten": Sabotage(
        "C16",
        "kill-balancer",
        (
            Edit(_RESENT, "self._inherited = event.calls", "pass"),
            # The run must outlast the restart on a slow machine, too.
            Edit("tests/faults/chaos/request_kinds.py", "(1.0, 2.0)", "(6.0, 6.0)"),
            Edit("tests/faults/chaos/configuration.py", "TIMEOUT_S = 1.0", "TIMEOUT_S = 10.0"),
        ),
    ),
}


def edited_files(sabotage: Sabotage) -> dict[str, str]:
    """Return the new text of each file that the bug changes."""
    texts: dict[str, str] = {}
    for edit in (_HURRY, *sabotage.edits):
        text = texts.get(edit.file) or (PROJECT / edit.file).read_text()
        assert text.count(edit.old) == 1, f"{edit.file} has changed: {edit.old!r}"
        texts[edit.file] = text.replace(edit.old, edit.new)
    return texts


def play(name: str, seconds: float = SECONDS, seed: int = 1) -> tuple[bool, str]:
    """Whether the checker has found it, and all that it printed."""
    sabotage = SABOTAGES[name]
    with TemporaryDirectory(prefix="sabotaged-") as directory:
        copy = Path(directory)
        for part in ("balancer", "workers", "tests"):
            shutil.copytree(PROJECT / part, copy / part)
        shutil.copy(PROJECT / "run_cluster.py", copy)
        for file, text in edited_files(sabotage).items():
            (copy / file).write_text(text)
        options = ["--seconds", str(seconds), "--seed", str(seed), "--faults", sabotage.faults]
        options += ["--pace", str(PACE), "--keep", str(copy / "histories")]
        done = subprocess.run(
            [sys.executable, "-m", "tests.faults.chaos", *options],
            cwd=copy,
            capture_output=True,
            text=True,
            timeout=NEVER_S,
        )
    output = done.stdout + done.stderr
    counts = next((line for line in output.splitlines() if line.startswith("violations: ")), "")
    return done.returncode == 1 and f" {sabotage.check} " in counts, output


def play_all(names: str) -> int:
    """Play one or all; the exit status tells whether some bug was overlooked."""
    is_blind = False
    for name in SABOTAGES if names == "all" else [names]:
        is_found, output = play(name)
        is_blind = is_blind or not is_found
        summary = next((line for line in output.splitlines() if "violations: " in line), output)
        verdict = "found" if is_found else "OVERLOOKED"
        print(f"{name}: {SABOTAGES[name].check} {verdict}; {summary}", flush=True)
    return int(is_blind)
