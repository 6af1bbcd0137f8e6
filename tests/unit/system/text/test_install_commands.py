"""Pages and messages install packages with their bounds, and never this project by its name."""

import re
import shlex
import tomllib

from balancer.system.text.run_and_install_commands import how_to_install
from tests.support.manual.pages import PAGES, page
from tests.support.processes import PROJECT

SETTINGS = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
EXTRAS = {
    extra: requirements
    for extra, requirements in SETTINGS["optional-dependencies"].items()
    if not extra.startswith(("test", "bench"))
}


def name_of(requirement):
    return re.split(r"[<>=\[]", requirement)[0]


REQUIREMENTS = {
    name_of(requirement): requirement
    for group in (SETTINGS["dependencies"], *EXTRAS.values())
    for requirement in group
    if name_of(requirement) != SETTINGS["name"]
}


def test_a_message_gives_the_bounds_of_the_package():
    for name in REQUIREMENTS.keys() - {"numpy", "joblib"}:  # no message asks for these
        assert shlex.split(how_to_install(name))[-1] == REQUIREMENTS[name]


def test_a_module_is_installed_as_its_package():
    assert how_to_install("prometheus_client") == how_to_install("prometheus-client")


def test_the_options_of_pip_are_kept():
    words = shlex.split(how_to_install("--only-binary=pyzmq pyzmq"))
    assert words[-2:] == ["--only-binary=pyzmq", REQUIREMENTS["pyzmq"]]


def test_a_page_gives_the_bounds_of_the_package():
    text = "".join(page.text for page in PAGES).replace("\\\n", "")
    lines = re.findall(r"^pip install (.*)", text, re.M)
    words = {word for line in lines for word in shlex.split(line, comments=True)}
    ours = {word for word in words if name_of(word) in REQUIREMENTS}
    assert ours <= set(REQUIREMENTS.values())


def test_the_manual_lists_every_extra():
    listed = re.findall(r"^\| `(\w+)` \|", page("balancer/docs/README.md").text, re.M)
    assert sorted(listed) == sorted(EXTRAS)


def test_nothing_installs_the_project_by_its_name():
    """The project is on no index, so its name finds nothing there, or someone else's package."""
    by_name = r"failover-cluster\[|install( -\S+)* ['\"]?failover-cluster"
    files = [*(page.path for page in PAGES), *(PROJECT / "balancer").rglob("*.py")]
    assert [file for file in files if re.search(by_name, file.read_text(encoding="utf-8"))] == []
