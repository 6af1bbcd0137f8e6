"""Check the token that a request needs to change something."""

import hmac

from starlette.requests import Request

from balancer.web.cross_site_guard import is_sent_by_our_page


class Refused(Exception):
    def __init__(self, status: int, error: str) -> None:
        super().__init__(error)
        self.status = status


class AdminToken:
    def __init__(self, token: str) -> None:
        self._token = token

    def check(self, request: Request) -> None:
        """Raise Refused unless the dashboard's own page sent the request with this token."""
        if not is_sent_by_our_page(request.headers):
            raise Refused(403, "only the dashboard's own page may send this request")
        if not hmac.compare_digest(_token_of(request).encode(), self._token.encode()):
            raise Refused(401, "wrong token")
        content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if content_type != "application/json":
            raise Refused(415, "the body must be application/json")


def _token_of(request: Request) -> str:
    """Return the token. The page sends it in a header of its own, because the password of a proxy
    occupies ``Authorization``."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return request.headers.get("x-admin-token", token if scheme.lower() == "bearer" else "")
