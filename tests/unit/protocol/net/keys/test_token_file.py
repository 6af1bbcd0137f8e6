"""The token file: how it is read, and when it is refused."""

import pytest

from balancer.protocol.net.keys.token_file import read_tokens

OLD, NEW = b"a" * 20, b"b" * 48


def token_file(tmp_path, content, mode=0o600):
    path = tmp_path / "cluster.token"
    path.write_bytes(content)
    path.chmod(mode)
    return str(path)


def test_each_line_is_a_token_however_the_file_was_saved(tmp_path):
    content = b"\xef\xbb\xbf" + OLD + b" \r\n\r\n" + NEW
    assert read_tokens(token_file(tmp_path, content)) == (OLD, NEW)


@pytest.mark.parametrize(
    ("content", "mode", "error"),
    [
        (b"", 0o600, "needs a token of 20 to 1000"),
        (OLD[1:], 0o600, "needs a token of 20 to 1000"),
        (b"\n".join([OLD] * 3), 0o600, "has 3 tokens"),
        (OLD, 0o604, "other users can open"),
        (OLD, 0o620, "other users can open"),
    ],
    ids=["empty", "short", "three", "all can read", "the group can write"],
)
def test_an_unusable_file_is_refused(tmp_path, content, mode, error):
    with pytest.raises(ValueError, match=error):
        read_tokens(token_file(tmp_path, content, mode))


def test_a_token_in_place_of_its_file_is_not_shown():
    with pytest.raises(ValueError, match="cannot read the token file") as refused:
        read_tokens(NEW.decode())
    assert NEW.decode() not in str(refused.value)
