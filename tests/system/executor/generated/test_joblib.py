"""Generated programs get the same results from the joblib backend as from loky."""

from textwrap import indent

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.system.executor.generated import programs
from tests.system.executor.generated.programs import numbered, steps

NAMES = ["pair", "path", "row", "deep", "table", "box", "Base.row"]
OF_INITIALIZER = ["long"]
MODULE = """
import os, time

def in_both_workers(folder, function):
    os.makedirs(folder, exist_ok=True)
    open(os.path.join(folder, str(os.getpid())), "w").close()
    while len(os.listdir(folder)) < 2:
        time.sleep(0.01)
    return function()

def by_value(function):
    return type(function)(function.__code__.replace(co_qualname="<copy>"), globals())
"""
BODY = """
import balancer.joblib_backend, cloudpickle, module
from joblib import Parallel, delayed, parallel_config

def run(*functions):
    folder = f"{{__file__}}.{{sys.argv[1]}}.{{len(seen)}}"
    together = lambda: [function() for function in functions]
    calls = [delayed(module.in_both_workers)(folder, together) for _ in range(2)]
    seen.append(Parallel(batch_size=1)(calls))

def saved(function):
    return cloudpickle.loads(cloudpickle.dumps(function))

seen, functions = [], []
options = {{"initializer": initialize}} if {has_initializer} else {{}}
if sys.argv[1] == "loky":  # it would forget what the initializer stores
    initialize()
with parallel_config(sys.argv[1], n_jobs=2, **options):
    run()
{steps}
    run(*functions)
print(json.dumps(seen))
"""
LINES = {
    "by value": "run(step_{0})",
    "by name": "run(module.step_{0})",
    "of the module by value": "run(module.by_value(module.step_{0}))",
    "saved": "functions.append(saved(step_{0}))",
    "later": "functions.append(step_{0})",
}


@st.composite
def whole_programs(draw):
    """Return the steps of the initializer, and the later ones. What the initializer has stored is
    kept, unlike with loky, and so is what a call assigns to that global. So later steps may read
    it, and only the caller may assign it."""
    names = draw(st.lists(st.sampled_from(NAMES), min_size=3, max_size=4, unique=True))
    initializer = draw(steps(OF_INITIALIZER, ["by value"], max_size=2))
    later = draw(steps(names + OF_INITIALIZER, ["caller", "caller", *LINES], min_size=30))
    allowed = [("caller", "set"), *((who, "read") for who in LINES if who != "saved")]
    later = [one for one in later if one.name in names or (one.who, one.action) in allowed]
    return numbered(initializer, later)


def source_of(initializer, later):
    """Return the module and the script."""
    shared = programs.definitions(NAMES + OF_INITIALIZER)
    shared += "".join(step.function(f"step_{step.number}") for step in initializer + later)
    calls = "".join(f"    step_{step.number}()\n" for step in initializer) or "    pass\n"
    lines = [LINES.get(step.who, "{1}").format(step.number, step.statement()) for step in later]
    body = BODY.format(has_initializer=bool(initializer), steps=indent("\n".join(lines), "    "))
    return shared + MODULE, f"{shared}def initialize():\n{calls}{body}"


@settings(max_examples=8)
@given(whole_programs())
def test_calls_see_the_same_globals_as_with_loky(tmp_path_factory, program):
    folder = tmp_path_factory.mktemp("program")
    module, script = source_of(*program)
    (folder / "module.py").write_text(module)
    (folder / "job.py").write_text(script)
    ours = programs.run(folder / "job.py", "balancer")
    # The programs use no arrays, and each process of loky starts faster without NumPy.
    (folder / "numpy.py").write_text("raise ImportError")
    assert ours == programs.run(folder / "job.py", "loky")
