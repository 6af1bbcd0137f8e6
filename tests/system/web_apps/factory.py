"""A factory whose WSGI application answers with the factory's arguments and its own variables."""

import json


def create_app(*arguments, **keywords):
    def app(environ, start_response):
        variables = {name: value for name, value in environ.items() if isinstance(value, str)}
        start_response("200 OK", [("Content-Type", "application/json")])
        return [json.dumps({"call": [arguments, keywords], **variables}).encode()]

    return app
