"""``Executor(on=…)`` with TLS, where each process of Dask has only its own certificate."""

import dask
import pytest
from distributed import Client, Security

from balancer import Executor
from tests.support.fixtures.secured_cluster import write_files
from tests.support.machines.dask_site import dask_site


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    found = write_files(tmp_path_factory.mktemp("certificate"))
    return found["tls_cert"], found["tls_key"]


@pytest.fixture(scope="module")
def site(tmp_path_factory, files):
    cert, key = files
    options = ["--protocol", "tls", "--tls-ca-file", cert, "--tls-cert", cert, "--tls-key", key]
    with dask_site(tmp_path_factory.mktemp("dask"), options) as site:
        site.start_job(threads=2)
        yield site


@pytest.fixture
def client(site, files):
    cert, key = files
    security = Security(tls_ca_file=cert, tls_client_cert=cert, tls_client_key=key)
    with Client(site.on, security=security, set_as_default=False) as client:
        yield client


def test_the_certificate_of_a_client_is_used(client):
    with Executor(on=client) as executor:
        assert executor.submit(abs, -1).result() == 1


def test_an_address_gets_the_certificate_of_dasks_configuration(site, files):
    cert, key = files
    settings = {"ca-file": cert, "client.cert": cert, "client.key": key}
    with (
        dask.config.set({f"distributed.comm.tls.{name}": one for name, one in settings.items()}),
        Executor(on=site.on) as executor,
    ):
        assert executor.submit(abs, -1).result() == 1


@pytest.mark.exhaustive
def test_a_task_of_dask_may_pass_the_client_of_its_worker(client):
    def task():
        from distributed import get_client

        with Executor(on=get_client()) as executor:
            return executor.submit(abs, -1).result()

    assert client.submit(task).result() == 1
