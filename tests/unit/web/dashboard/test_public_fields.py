"""The dashboard shows only the listed fields, and escapes their texts."""

from balancer.web.dashboard.public_fields import TEXT_CHARACTERS_MAX, public_event, public_status


def test_a_field_that_is_not_listed_is_left_out_of_each_part_of_the_status():
    def status(**more):
        return {
            "cluster": {"name": "blue", **more},
            "workers": [{"name": "a-1", **more}],
            "pools": [{"name": "a", **more}],
            "queue": {"length": 1, **more},
            "totals": {"requests": 2, **more},
            "http_errors": {"404": 3},
            "restarts": {"hung": 4},
            **more,
        }

    assert public_status(status(stack="secret")) == status()


def test_an_event_loses_its_unlisted_fields_and_the_end_of_a_long_text():
    shown = public_event({"text": "x" * (TEXT_CHARACTERS_MAX + 1), "body": "secret"})
    assert shown == {"text": "x" * TEXT_CHARACTERS_MAX}


def test_control_characters_and_lone_surrogates_are_escaped_at_any_depth():
    shown = public_event({"why": [{"\ud800": "\x1b[2J"}]})
    assert shown == {"why": [{r"\ud800": r"\u001b[2J"}]}
