"""What the JSON schema of an argument tells about the fields of a form."""

from balancer.web.gateway.api.request_schemas import field_of, file_fields, is_list, sole_choice

FILE, TEXT, NULL = {"type": "string", "format": "binary"}, {"type": "string"}, {"type": "null"}
FILES = {"type": "array", "items": FILE}


def test_a_field_takes_files_also_as_a_list_or_as_one_choice_of_a_union():
    fields = {"one": FILE, "title": TEXT, "many": FILES, "either": {"anyOf": [TEXT, FILE]}}
    assert file_fields({"properties": fields | {"any": True}}) == ["one", "many", "either"]


def test_null_is_no_choice_and_several_choices_allow_any_value():
    assert is_list({"anyOf": [FILES, NULL]})
    assert sole_choice({"anyOf": [FILES, TEXT]}) == {}


def test_a_field_that_is_not_named_has_the_schema_of_additional_properties():
    schema = {"properties": {"title": TEXT}, "additionalProperties": FILE}
    assert (field_of(schema, "title"), field_of(schema, "other")) == (TEXT, FILE)
    assert field_of({"additionalProperties": False}, "other") == {}
