"""The row on workers that have something to do: how busy they are kept."""

from tests.tools.benchmarks.contestants import WORK, Setting
from tests.tools.benchmarks.plans import Plan
from tests.tools.benchmarks.rounds import Column, Row, Sections, Turn
from tests.tools.benchmarks.rows.rows_of_echo import EVERYBODY, LATENCIES, RATE, figures_of

BURN_S = 0.005


def measure_burning(turn: Turn) -> Sections:
    with turn.opened() as running:
        plan = turn.plan(Plan(8, 1.2, cpu_s=BURN_S, warm_up=8))
        figures = figures_of(running.run(plan))
    figures["extra CPU ms"] = figures["CPU s/1000"] - BURN_S * 1000
    return {"8 outstanding": figures}


ROWS = [
    Row(
        "cpu",
        f"{BURN_S * 1000:g} ms of processor time, 4 workers",
        (RATE, *LATENCIES[:2], Column("CPU s/1000", 2), Column("extra CPU ms", 2)),
        measure_burning,
        EVERYBODY,
        (Setting(job=WORK),),
    ),
]
