"""Run a proxy with its recipe from the page on deployment.

Three things are added to a recipe: ports on loopback, a certificate, and a rule that forbids the
application's path /admin. A recipe for the prefix /shop is changed as the page's table says.
"""

import os
import re
import socket
import ssl
import subprocess
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPSConnection

import psutil

from tests.support.http import Answer
from tests.support.manual.pages import page
from tests.support.ports import free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

PAGE = page("balancer/docs/guides/deployment.md")
HOST = "shop.example.org"
VISITOR = "127.0.0.7"
CERTIFICATE = (
    f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={HOST} "
    f"-addext subjectAltName=DNS:{HOST} -keyout tls.pem.key -out tls.pem"
)
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; client_body_temp_path t; proxy_temp_path t;
    fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    %s
}"""
CADDY = """{
    admin off
    auto_https off
    ocsp_stapling off
    servers {
        protocols h1 h2
    }
}
"""
"""Without these options, Caddy would ask a certificate authority, and listen on further ports."""


@dataclass(frozen=True)
class Site:
    """The ports of a proxy, by scheme."""

    ports: dict[str, int]

    def get(self, path, headers=(), scheme="http"):
        """Send a request from the address ``VISITOR``. The headers are pairs, so that a name can
        be repeated."""
        port = self.ports[scheme]
        kind = HTTPSConnection if scheme == "https" else HTTPConnection
        with closing(kind(HOST, port)) as connection:
            # The host name must not be looked up, so the connection is made here.
            connection.sock = socket.create_connection(
                ("127.0.0.1", port), PATIENCE_S, (VISITOR, 0)
            )
            if scheme == "https":
                context = ssl._create_unverified_context()
                connection.sock = context.wrap_socket(connection.sock, server_hostname=HOST)
            connection.putrequest("GET", path, skip_host=True)
            for name, value in [("Host", HOST), *headers]:
                connection.putheader(name, value)
            connection.endheaders()
            response = connection.getresponse()
            return Answer(response.status, dict(response.getheaders()), response.read())


@contextmanager
def proxy(name, folder, cluster_address, prefix):
    """Run the proxy in front of the cluster, and yield its ``Site``. The prefix is "" or /shop."""
    site = Site({"http": free_port(), "https": free_port()})
    configure, arguments = PROXIES[name]
    text = configure(prefix, **site.ports).replace("127.0.0.1:8000", cluster_address)
    (folder / "proxy.conf").write_text(text)
    subprocess.run(CERTIFICATE.split(), cwd=folder, check=True, capture_output=True)
    env = os.environ | dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"), str(folder))
    expected = {("127.0.0.1", port) for port in site.ports.values()}
    with running([name, *arguments], cwd=folder, env=env, stdin=subprocess.DEVNULL) as process:
        wait_until(lambda: listeners_of(process) >= expected, what=f"the ports of {name}")
        yield site
        assert listeners_of(process) == expected


def listeners_of(process):
    assert process.poll() is None, "the proxy has ended"
    sockets = psutil.Process(process.pid).net_connections()
    return {tuple(one.laddr) for one in sockets if one.status in ("LISTEN", "NONE")}


def recipe(file_name):
    [text] = re.findall(rf"^cat > {file_name} <<'EOF'\n(.*?)^EOF", PAGE.text, re.M | re.S)
    return text


def lines_for_prefix(title):
    [row] = re.findall(rf"^\| {title} \|(.*)", PAGE.text, re.M)
    return re.findall(r"`(.*?)`", row)


def replaced(text, old, new):
    assert text.count(old) == 1, f"{old!r} is not once in\n{text}"
    return text.replace(old, new)


def nginx(prefix, http, https):
    text = recipe("shop.conf")
    if prefix:
        location, proxy_pass = lines_for_prefix("nginx")
        text = replaced(text, "location /", location)
        text = replaced(text, "proxy_pass http://127.0.0.1:8000", proxy_pass)
    added = f"""listen 127.0.0.1:{http}; listen 127.0.0.1:{https} ssl;
        ssl_certificate tls.pem; ssl_certificate_key tls.pem.key;
        location {prefix}/admin {{ deny all; }}"""
    return NGINX % replaced(text, "listen 80;", added)


def caddy(prefix, http, https):
    head, *lines, end = recipe("shop.caddy").splitlines()
    lines.append("respond /admin* 403")
    if prefix:
        [block] = lines_for_prefix("Caddy")
        lines = [f"{block} {{", *lines, "}"]
    plain = [replaced(head, HOST, f"http://{HOST}:{http}")]
    secure = [replaced(head, HOST, f"https://{HOST}:{https}"), "tls tls.pem tls.pem.key"]
    rest = ["bind 127.0.0.1", *lines, end]
    return "\n".join([CADDY, *plain, *rest, *secure, *rest, ""])


def haproxy(prefix, http, https):
    [secure] = re.findall(r"`(bind :443 .*?)`", PAGE.text)
    added = [
        f"bind 127.0.0.1:{http}",
        secure.replace(":443", f"127.0.0.1:{https}").replace("FILE", "tls.pem"),
        f"http-request deny if {{ path,url_dec -m beg {prefix}/admin }}",
        *(lines_for_prefix("HAProxy") if prefix else ()),
    ]
    return replaced(recipe("shop.cfg"), "bind :80", "\n    ".join(added))


PROXIES = {
    "nginx": (nginx, ["-p", ".", "-c", "proxy.conf", "-e", "stderr"]),
    "caddy": (caddy, ["run", "--adapter", "caddyfile", "--config", "proxy.conf"]),
    "haproxy": (haproxy, ["-db", "-f", "proxy.conf"]),
}
"""For each program: the function that returns its configuration, and its arguments."""
