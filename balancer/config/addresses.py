"""Parse and check addresses, host names and directories in options."""

import os
import re

from balancer.protocol.net.keys.key_file import KEY_COMMAND

IPC_PATH_BYTES_MAX = 107


def read_address(text: str) -> str:
    """Return the text if it is a valid tcp or ipc address, else raise ValueError."""
    scheme, separator, rest = text.partition("://")
    if not separator or scheme not in ("tcp", "ipc") or not text.isprintable():
        fix = "write tcp://127.0.0.1:5555 or ipc:///path/to/socket"
        is_for_http = re.fullmatch(r"[\w.]*:\d+|unix:.*", text)
        fix += "; for an HTTP address, use --http (in a Cluster, http=)" if is_for_http else ""
        raise ValueError(f"{text!r} is not an address; {fix}")
    if scheme == "ipc":
        _check_ipc_path(text, rest)
    else:
        host, _, port = rest.rpartition(":")
        if not _is_port(port):
            raise ValueError(f"{text!r} needs a port from 1 to 65535, like tcp://127.0.0.1:5555")
        if not re.fullmatch(r"\*|[\w.-]{1,253}|\[[\w:.%]+\]", host, re.ASCII):
            raise ValueError(f"{text!r} names no host; write it like tcp://127.0.0.1:{port}")
    return text


def is_dns_name(endpoint: str) -> bool:
    """Return True if the endpoint is of the form ``dns://NAME:PORT``, which stands for one worker
    at each IP address of that name."""
    return endpoint.startswith("dns://")


def read_endpoint(text: str, ports_max: int) -> list[str]:
    """Return the addresses that an endpoint stands for, or raise ValueError.

    An endpoint is a tcp or ipc address, or ``dns://NAME:PORT``. It may have a range of ports such
    as ``6001-6008``, which gives one address for each port.
    """
    found = re.fullmatch(r"((?:tcp|dns)://.*):([0-9]{1,5})-([0-9]{1,5})", text)
    if not found:
        return [_read_single_endpoint(text)]
    ports = range(int(found[2]), int(found[3]) + 1)
    if not 1 <= len(ports) <= ports_max:
        fix = f"write FIRST-LAST, with at most {ports_max} ports, like 6001-6008"
        raise ValueError(f"{text!r} has no valid range of ports; {fix}")
    return [_read_single_endpoint(f"{found[1]}:{port}") for port in ports]


def _read_single_endpoint(text: str) -> str:
    if not is_dns_name(text):
        return read_address(text)
    found = re.fullmatch(r"dns://[\w.-]{1,254}:([0-9]{1,5})", text, re.ASCII)
    if not found or not _is_port(found[1]):
        raise ValueError(f"{text!r} needs a name and a port; write it like dns://workers:6001")
    return text


def read_engine(text: str) -> str:
    """Return the text if it is the address of a Dask scheduler, else raise ValueError."""
    found = re.fullmatch(r"dask(?:\+tls)?://(?:[\w.-]+|\[[\w:.]+\]):([0-9]{1,5})", text, re.ASCII)
    if not found or not _is_port(found[1]):
        raise ValueError(
            f"{text!r} is not the address of a Dask scheduler; write dask://HOST:8786 or "
            "dask+tls://HOST:8786"
        )
    return text


def _check_ipc_path(text: str, path: str) -> None:
    if path in ("", "*", "@") or path.endswith("/"):
        raise ValueError(f"{text!r} names no socket; write ipc:///path/to/socket")
    _check_length("ipc", path)


def _check_length(kind: str, path: str) -> None:
    size_bytes = len(os.fsencode(path))
    if size_bytes > IPC_PATH_BYTES_MAX:
        raise ValueError(
            f"the {kind} path is {size_bytes} bytes long; the system's limit is "
            f"{IPC_PATH_BYTES_MAX} bytes, so choose a shorter path"
        )


def check_is_local(text: str, key_option: str = "--key FILE") -> None:
    """Raise ValueError unless the address is ipc or loopback. Other machines could reach any other
    address, which is therefore allowed only with a key file. ``key_option`` is the option for that
    file, as the error message should show it."""
    scheme, _, rest = text.partition("://")
    if scheme != "ipc" and not is_loopback(rest.rpartition(":")[0]):
        raise ValueError(
            f"refused: {text!r} would open the cluster to the network without encryption; "
            f"add {key_option} (if the cluster has no key file yet, run '{KEY_COMMAND}')"
        )


def is_loopback(host: str) -> bool:
    octet = r"(?:0|[1-9][0-9]{0,2})"
    is_in_127 = re.fullmatch(rf"127(?:\.{octet}){{3}}", host) and all(
        int(part) <= 255 for part in host.split(".")
    )
    return is_in_127 or host in ("localhost", "[::1]")


def _is_port(text: str) -> bool:
    return re.fullmatch(r"[0-9]{1,5}", text) is not None and 1 <= int(text) <= 65535


def unix_path_of(address: str) -> str:
    """Return the path of an address ``unix:PATH``, or "" for any other kind of address."""
    return address.removeprefix("unix:") if address.startswith("unix:") else ""


def read_http_address(text: str) -> str:
    """Return the address of ``--http`` as HOST:PORT or unix:PATH, or raise ValueError. gunicorn's
    spelling ``unix://PATH`` is accepted, too."""
    if re.fullmatch(r"[^:]*(/[^:]*|\.sock)|ipc://.*", text):
        raise ValueError(f"{text!r} is not an address; for a Unix socket write unix:PATH")
    if not text.startswith("unix:"):
        return read_web_address(text)
    path = os.path.expanduser(unix_path_of(text).removeprefix("//"))
    # A name that begins with @ means an abstract socket on Linux. Such a socket has no file
    # permissions, so every user could connect to it.
    if not os.path.basename(path) or path.startswith("@") or not path.isprintable():
        raise ValueError(f"{text!r} names no file; write it like unix:/run/shop/http.sock")
    _check_length("socket's", path)
    return f"unix:{path}"


def read_web_address(text: str) -> str:
    """Return a web server's address as HOST:PORT, or raise ValueError. A bare port is on loopback,
    and the port 0 stands for a free one."""
    if text.startswith("unix:"):
        raise ValueError(
            "only the option 'http' accepts a Unix socket; write a host and a port, like "
            "127.0.0.1:8080"
        )
    address = text if ":" in text else f"127.0.0.1:{text}"
    host, _, port = address.rpartition(":")
    if port != "0" and not _is_port(port):
        raise ValueError(
            f"{text!r} is not an address; write it like 8080 or 127.0.0.1:8080, with a port up to "
            "65535, or 0 for a free one"
        )
    if not host:
        raise ValueError(f"{text!r} names no host; write 127.0.0.1:{port}")
    if not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*|\[[0-9a-fA-F:.]+\]", host, re.ASCII):
        raise ValueError(f"{text!r} names no host; write 127.0.0.1:{port} or 0.0.0.0:{port}")
    return address


def read_directory(text: str) -> str:
    """Return the absolute path of a directory for sockets."""
    if not text or not text.isprintable():
        raise ValueError(f"{text!r} is not a directory; write it like /run/jobs")
    return os.path.abspath(os.path.expanduser(text))


def read_hosts(text: str) -> str:
    """Check and normalise a comma-separated list of host names, each with an optional port."""
    hosts = [host.strip().lower() for host in text.split(",")]
    for host in hosts:
        if not re.fullmatch(r"([a-z0-9_.-]+|\[[0-9a-f:.]+\])(:[0-9]{1,5})?", host):
            raise ValueError(f"{host!r} is not a host name; write it like jobs.example.org")
    return ",".join(hosts)
