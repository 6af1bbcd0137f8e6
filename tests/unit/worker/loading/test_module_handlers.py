"""A module as a handler: which functions it serves, and what is refused."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from balancer.worker.contract.descriptions import describe_handler
from balancer.worker.handler import load
from balancer.worker.loading.handler_import import UnknownHandler
from tests.support.cluster import command_here
from tests.unit.worker.request_info import about

TASK = "from balancer import task\n@task\ndef {0}(text):\n    'Says {0}.'\n    return '{0}'\n"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The tests write modules whose names begin with ``shop`` into the current directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    for name in [name for name in sys.modules if name.startswith("shop")]:
        del sys.modules[name]


def write(name: str, *parts: str) -> None:
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text("\n".join(parts))


def test_only_public_tasks_are_served_whatever_their_names() -> None:
    names = ["buy", "close", "batch"]
    write("shop.py", *map(TASK.format, [*names, "_private"]), "def helper(text): return 1")
    handler = load("shop", gets_all_requests=True)
    assert (handler.routes, handler.sole_method) == (names, None)
    assert [handler.for_route(name).handle("", about) for name in names] == names


def test_an_only_task_also_gets_the_requests_without_a_name() -> None:
    write("shop.py", TASK.format("buy"))
    assert load("shop", gets_all_requests=True).for_route(None).handle("", about) == "buy"
    assert load("shop").sole_method is None


@pytest.mark.parametrize(
    ("line", "routes"), [("", ["buy"]), ("__all__ = ['charge']", ["charge", "buy"])]
)
def test_an_imported_task_is_served_only_if_it_is_exported(line: str, routes: list[str]) -> None:
    write("shop_bank.py", TASK.format("charge"))
    write("shop.py", "from shop_bank import charge", TASK.format("buy"), line)
    assert load("shop").routes == routes


def test_a_package_serves_the_tasks_that_it_imports_from_its_own_modules() -> None:
    write("shop/cart.py", TASK.format("buy"))
    write("shop/__init__.py", "from .cart import buy")
    handler = load("shop")
    assert (handler.routes, handler.modules) == (["buy"], ["shop", "shop.cart"])


def test_a_proxy_that_raises_does_not_stop_the_search_for_tasks() -> None:
    proxy = "class Proxy:\n def __call__(self): ...\n def __getattr__(self, name): 1 / 0"
    write("shop.py", proxy, "request = Proxy()", TASK.format("buy"))
    assert load("shop").routes == ["buy"]


def test_the_module_and_each_task_are_described() -> None:
    write("shop.py", "'A shop.'", TASK.format("buy"), TASK.format("pay"))
    load("shop")
    texts = {name: one["text"] for name, one in json.loads(describe_handler("shop")).items()}
    assert texts == {"": "A shop.", "buy": "Says buy.", "pay": "Says pay."}


def test_a_module_without_a_task_is_refused_with_the_fix() -> None:
    write("shop.py", "def buy(text): return 1")
    with pytest.raises(
        UnknownHandler, match=r"write @balancer\.task .* shop:NAME; choose from buy"
    ):
        load("shop")


def test_a_dot_in_place_of_the_colon_gets_a_hint() -> None:
    write("shop.py", TASK.format("buy"))
    with pytest.raises(UnknownHandler, match="did you mean 'shop:buy'"):
        load("shop.buy")


def test_the_command_line_takes_a_module_without_importing_it() -> None:
    write("shop.py", "1 / 0")
    assert 'handler = "shop"' in command_here("shop", "--print-config").stdout


def test_a_commands_name_wins_over_a_modules() -> None:
    write("status.py", TASK.format("buy"))
    assert "--json" in command_here("status", "--help").stdout.split()
    assert "must be the first word" in command_here("--print-config", "status").stderr
