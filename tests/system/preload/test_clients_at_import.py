"""A client that the import creates is preloaded, unless something is open on it."""

import sys

import pytest

from balancer import Cluster
from tests.support.cluster import command_here
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S
from tests.system.preload.running import check, preloaded, write_handler

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

MODEL = """
def double(number):
    return 2 * number

def count(start):
    yield from range(start, 1000)
"""


@pytest.fixture(scope="module")
def imports(tmp_path_factory):
    """Start a cluster with a key. Return the first lines of a module that calls it."""
    folder = tmp_path_factory.mktemp("model")
    (folder / "called_at_import.py").write_text(MODEL)
    key = str(folder / "key")
    (folder / "key").write_text(command_here("key").stdout)
    (folder / "key").chmod(0o600)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        handlers = ["called_at_import:double", "called_at_import:count"]
        with Cluster(
            handlers, workers=1, bind=f"tcp://127.0.0.1:{free_port()}", key=key
        ) as cluster:
            yield (
                "import asyncio, gc\nfrom balancer import AsyncClient, Client\n"
                f"ADDRESS, OPTIONS = {cluster.address!r}, dict(key={key!r}, timeout={PATIENCE_S})\n"
                "client = Client(ADDRESS, **OPTIONS)\n"
            )


WARM_UPS = """
unused, on_loop = AsyncClient(ADDRESS, **OPTIONS), AsyncClient(ADDRESS, **OPTIONS)
several = Client(["ipc://nobody", ADDRESS.replace("127.0.0.1", "localhost")], **OPTIONS)
asyncio.run(on_loop.call(1, route="double"))
several.call(1, route="double")
future = client.submit(2, route="double")
future.result()
list(client.map(range(3), route="double"))
next(client.stream(0, route="count"))
gc.freeze()
"""


def test_each_forked_worker_can_use_the_clients_of_the_import(tmp_path, imports):
    calls = (
        "[one.call(21, route='double') for one in (client, several)]"
        " + [asyncio.run(one.call(21, route='double')) for one in (unused, on_loop)]"
        " + [client.submit(21, route='double').result(), future.result()]"
    )
    with preloaded(tmp_path, top=imports + WARM_UPS) as cluster:
        origins = cluster.in_every_worker("LOADED_IN")
        assert "template is not used" not in cluster.log()
        assert set(origins.values()) == {cluster.template_pid()}
        assert [*cluster.in_every_worker(calls).values()] == [[42, 42, 42, 42, 42, 4]] * 2


def test_a_relative_address_stays_right_if_setup_changes_the_directory(tmp_path, monkeypatch):
    (tmp_path / "called_at_import.py").write_text(MODEL)
    monkeypatch.syspath_prepend(tmp_path)
    top = f"import balancer; client = balancer.Client('ipc://m', timeout={PATIENCE_S})"
    with (
        Cluster("called_at_import:double", workers=1, bind=f"ipc://{tmp_path}/m"),
        preloaded(tmp_path, top=top, setup="os.chdir('/')") as cluster,
    ):
        assert cluster.evaluate("LOADED_IN, client.call(21)") == (cluster.template_pid(), 42)


@pytest.mark.parametrize(
    "begin", ["client.stream(998, route='count')", "client.map([1, 2], route='double')"]
)
def test_a_half_read_map_or_stream_rules_out_the_template_until_it_is_finished(
    tmp_path, imports, begin
):
    top = f"{imports}results = {begin}\nnext(results)\n"
    write_handler(tmp_path, top)
    assert "your code's Client has an open call, map or stream" in check(
        tmp_path, "model:Jobs", "--preload"
    )
    write_handler(tmp_path, f"{top}list(results)")
    assert "; can be preloaded" in check(tmp_path, "model:Jobs", "--preload")


@pytest.mark.parametrize(
    ("arguments", "place"),
    [
        (["--app", "model:app"], "the lifespan or the first request"),
        (["model:job"], "the setup() of a class"),
    ],
)
def test_the_advice_names_a_place_that_the_code_can_have(tmp_path, arguments, place):
    write_handler(tmp_path, "os.getpid()\ndef app(environ, start): ...\ndef job(request): ...")
    assert f"move that code into {place}" in check(tmp_path, *arguments, "--preload")
