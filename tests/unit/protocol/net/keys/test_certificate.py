"""A certificate is loaded again when its files change. System tests use real certificates."""

import ssl

import pytest

from balancer.protocol.net.keys.certificate import Certificate


@pytest.fixture
def path(tmp_path):
    path = tmp_path / "cluster.pem"
    path.write_text("no certificate")
    return path


def test_changed_files_are_loaded_and_broken_ones_leave_the_old_certificate(path, monkeypatch):
    with monkeypatch.context() as accepting:
        accepting.setattr(ssl.SSLContext, "load_cert_chain", lambda *_, **__: None)
        certificate = Certificate(str(path), str(path))
        first = certificate.context
        certificate.refresh()
        assert certificate.context is first
        path.write_text("renewed")
        certificate.refresh()
    renewed = certificate.context
    assert renewed is not first
    path.write_text("half written")
    with pytest.raises(ValueError, match="are not a certificate and its private key"):
        certificate.refresh()
    assert certificate.context is renewed


def test_a_key_in_place_of_its_file_is_not_shown(path):
    with pytest.raises(ValueError, match=r"^cannot read PEM text: give --tls-key the path"):
        Certificate(str(path), "-----BEGIN and the rest")
