"""The errors for usual first mistakes name the fix."""

import inspect
import socket

import pytest

from balancer import AsyncClient, Cluster
from balancer.errors import ClusterFailed, NoRoute, TooLarge
from tests.support.handlers.embedded_jobs import echo
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import python_path


class Model:
    def predict(self, request):
        return request


@pytest.fixture(scope="module")
def cluster():
    with Cluster(echo, workers=1, max_body="64KiB") as cluster:
        yield cluster


@pytest.mark.parametrize("name", ["call", "submit", "map", "stream"])
def test_arguments_by_name_need_client_function(cluster, name):
    with pytest.raises(TypeError, match=rf"{name}\.echo\(\) .* client\.function"):
        getattr(cluster, name).echo(left=1, right=2)


@pytest.mark.parametrize(
    ("option", "scheme"), [("bind", "tcp://"), ("http", ""), ("dashboard", "")]
)
def test_a_port_in_use_is_reported_with_the_keyword(option, scheme):
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"{scheme}127.0.0.1:{other.getsockname()[1]}"
        with pytest.raises(ClusterFailed, match=rf"Cluster\({option}=\.\.\.\)"):
            Cluster(echo, workers=1, **{option: address}).close()


def test_a_taken_name_is_reported_with_the_keyword(cluster):
    with pytest.raises(ClusterFailed, match=r"another Cluster\(name=\.\.\.\)"):
        Cluster(echo, workers=1, name=cluster.name).close()


def test_an_unusable_runtime_directory_is_reported_with_the_keyword():
    with pytest.raises(
        ClusterFailed, match=r"give Cluster\(runtime_dir=\.\.\.\) a writable directory"
    ):
        Cluster(echo, workers=1, runtime_dir="/dev/null/sockets").close()


def test_an_application_in_place_of_a_function_is_reported_with_the_keyword():
    app = "tests.support.handlers.bare_apps:asgi"
    with pytest.raises(ClusterFailed, match=rf"Cluster\(app='{app}'\)"):
        Cluster(app, workers=1).close()


def test_http_errors_name_keywords():
    client = HttpClient(free_port())
    with Cluster(echo, workers=1, http=f"127.0.0.1:{client.port}", max_body="1KiB"):
        assert "a higher Cluster(max_body=...)" in client.post("/", "x" * 2000).text
        assert "of Cluster(dashboard=...)" in client.post("/metrics", 1).text
        assert "to Cluster(allowed_hosts=...)" in client.get("/", Host="other").text
        assert "to Cluster(allowed_hosts=...)" in client.post("/", 1, Origin="http://other").text


def test_a_missing_extra_is_reported_with_the_keyword(tmp_path, monkeypatch):
    (tmp_path / "httptools.py").write_text("raise ModuleNotFoundError(name='httptools')")
    monkeypatch.setenv("PYTHONPATH", python_path(tmp_path))
    with pytest.raises(ClusterFailed, match=r"Cluster\(http=\.\.\.\) needs the extra 'web'"):
        Cluster(echo, workers=1, http=f"127.0.0.1:{free_port()}").close()


def test_map_takes_one_iterable(cluster):
    with pytest.raises(TypeError, match=r"function.*\.map"):
        cluster.map([1], [2])


def test_the_only_task_needs_no_name_but_refuses_a_wrong_one(cluster):
    assert cluster.call(1) == 1
    with pytest.raises(NoRoute):
        cluster.call.ecko(1)


def test_the_payload_may_be_a_keyword_argument(cluster):
    assert cluster.call(payload=1) == 1
    assert list(cluster.map.echo(payloads=[1])) == [1]


def test_a_named_call_of_an_async_client_is_a_coroutine_function():
    assert inspect.iscoroutinefunction(object.__new__(AsyncClient).call.echo)


def test_a_large_payload_needs_a_higher_limit_at_the_cluster(cluster):
    cluster.call.echo(1)  # The client now knows the limit.
    with pytest.raises(TooLarge, match="start the cluster with a higher max_body"):
        cluster.call.echo(bytes(200_000))


def test_an_instance_is_refused_with_the_name_of_its_class():
    with pytest.raises(ValueError, match="pass the class Model"):
        Cluster(Model())


def test_several_handlers_belong_in_a_list():
    with pytest.raises(TypeError, match="handlers as one list"):
        Cluster(echo, Model)
