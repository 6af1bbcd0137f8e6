"""A cluster whose web servers have TLS and a token."""

import http.client
import shutil
import ssl
import subprocess
from contextlib import closing

import pytest

from tests.support.cluster import LONG_TIMEOUTS, Cluster
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S

TOKEN = "the-first-token-of-the-tests"
CERTIFICATE = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test
    -addext subjectAltName=IP:127.0.0.1 -keyout tls_key -out tls_cert"""


def write_files(folder):
    """Write a new certificate and the token file. Return their paths by option."""
    if not shutil.which("openssl"):
        pytest.skip("openssl is not installed")
    subprocess.run(CERTIFICATE.split(), cwd=folder, check=True, capture_output=True)
    (folder / "token").touch(0o600)
    (folder / "token").write_text(f"{TOKEN}\n")
    return {name: str(folder / name) for name in ("tls_cert", "tls_key", "token")}


def connect_with_tls(folder, port):
    context = ssl.create_default_context(cafile=folder / "tls_cert")
    return closing(
        http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=PATIENCE_S)
    )


class SecuredCluster(Cluster):
    def __init__(self, folder, handler="workers.demo:echo"):
        self.folder, self.ports = folder, {"http": free_port(), "dashboard": free_port()}
        options = write_files(folder) | {name: f"127.0.0.1:{n}" for name, n in self.ports.items()}
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        super().__init__(handler, "-w", "1", "--dashboard-admin", *flags, *LONG_TIMEOUTS)

    def connect(self, server):
        return connect_with_tls(self.folder, self.ports[server])

    def ask(self, server, path="/", token=TOKEN, body=None, **headers):
        headers |= {"authorization": f"Bearer {token}"} if token else {}
        with self.connect(server) as connection:
            connection.request("POST" if body else "GET", path, body, headers)
            response = connection.getresponse()
            response.text = response.read().decode()
            return response


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with SecuredCluster(tmp_path_factory.mktemp("web")) as cluster:
        for port in cluster.ports.values():
            cluster.wait_for_log(f"on https://127.0.0.1:{port}/")
        yield cluster
        assert "Traceback" not in cluster.log()
        assert TOKEN not in cluster.log() + str(cluster.look())
