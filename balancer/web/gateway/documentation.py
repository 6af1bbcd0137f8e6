"""Answer GET requests: the overview and the OpenAPI document."""

from collections.abc import Iterator, Sequence

from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, Response

from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.json_responses import Refusal, json_response
from balancer.web.gateway.openapi import Operation, openapi, operations
from balancer.web.gateway.overview import STYLE, as_html, as_text


class Documentation:
    """The pages about the cluster ``name``."""

    def __init__(
        self, name: str, paths: ClusterPaths, import_path: Sequence[str], *, needs_token: bool
    ) -> None:
        self._name = name
        self._paths = paths
        self._import_path = import_path
        self._needs_token = needs_token

    def respond(self, request: Request) -> Response:
        """Return the page at the path of a GET request. Raise Refusal if there is none."""
        path = request.scope["path"]
        if path in ("/", "/docs"):
            return self._overview(request)
        if path == "/openapi.json":
            return json_response(openapi(self._name, self._operations(), self._needs_token))
        if path == "/docs.css":
            return Response(STYLE, media_type="text/css")
        if self._paths.has(path):
            raise Refusal(405, "send a POST with a JSON value", headers={"Allow": "POST"})
        raise self._paths.refusal(path)

    def _overview(self, request: Request) -> Response:
        url = f"{request.scope['scheme']}://{request.headers.get('host', 'localhost')}"
        if "text/html" in request.headers.get("accept", ""):
            return HTMLResponse(as_html(self._name, url, self._operations(), self._needs_token))
        return PlainTextResponse(as_text(url, self._operations(), self._needs_token))

    def _operations(self) -> Iterator[Operation]:
        return operations(self._paths, self._import_path)
