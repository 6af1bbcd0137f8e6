"""The name of a request holds its number and the caller's id."""

from balancer.protocol.wire.request_names import caller_id_in, is_called, number_in, suffix_for


def test_the_id_of_a_caller_is_escaped_in_the_name_and_read_back():
    assert suffix_for("a/é\n") == "@a%2F%C3%A9%0A"
    assert caller_id_in("3fa9c1-17@a%2F%C3%A9%0A") == "a/é\n"
    assert caller_id_in("3fa9c1-17") is None


def test_a_long_id_is_cut():
    assert suffix_for("a" * 200) == "@" + "a" * 128


def test_a_request_is_found_by_its_whole_name_or_by_either_part():
    name = "3fa9c1-17@a%2Fb"
    assert all(is_called(name, text) for text in (name, "3fa9c1-17", "a/b"))
    assert not any(is_called(name, text) for text in ("3fa9c1-1", "a", ""))


def test_only_a_name_of_this_balancer_gives_a_number():
    names = ["3fa9c1-17", "3fa9c1-17@order", "000000-17", "order", None]
    assert [number_in(name, "3fa9c1") for name in names] == [17, 17, None, None, None]
