"""A request, and what its route says about timeouts and retries."""

import functools
import re
from dataclasses import dataclass
from typing import NamedTuple

# The first pattern that matches "METHOD PATH" gives a route's timeout and kind. A route of the kind "once" concerns one
# node or cannot be repeated, so it is sent once, to the first address.
_ROUTES = [
    (2, "read", r"POST /v1/(random|(keys/[^/]+/)?((en|de|re-en)crypt|generate-data-key|sign|verify|generate-mac"
                r"|verify-mac|derive-shared-secret|(en|de)capsulate)(-batch|-without-plaintext)?)"
                r"|GET /v1/keys/[^/]+/get-public-key"),
    (15, "read", r"POST /v1/(keys/[^/]+/|policy/)?(generate-data-key-pair[^/]*|get-parameters-for-import|who-can"
                 r"|(list|describe)-access)|GET /v1/(audit/events|sys/(destruction|locked-keys|snapshot))"),
    (15, "once", r"\w+ /(metrics|v1/sys/(health|seal-status|init|unseal|seal|failover|collect.*"
                 r"|snapshot/(restore|merge)))|POST /v1/sys/auto-unseal"),
    (3, "read", r"GET .*|POST /v1/(assume-role[^/]*|get-session-token|redeem-login|get-resources|policy/simulate)"),
    (5, "write", r".*"),
]
_OPEN = (r"\w+ /v1/(assume-role-with-web-identity|redeem-login|openapi\.json"
         r"|sys/(health|seal-status|init|unseal|failover|collect.*|root-access-key))")
NOT_JSON = ("GET /metrics", "GET /v1/sys/snapshot")


class _Route(NamedTuple):
    method: str
    path: str
    name: str  # "METHOD PATH", without the query
    timeout: float
    once: bool
    writes: bool
    is_open: bool  # It needs no credentials.


@functools.lru_cache(maxsize=1024)
def find_route(method: str, path: str) -> _Route:
    if not re.fullmatch(r"[A-Za-z]+ /[!-~]*", f"{method} {path}"):
        raise ValueError("call needs an HTTP method, and a percent-encoded path such as /v1/keys/alias%2Fapp")

    method = method.upper()
    name = f"{method} {path.partition('?')[0]}"
    timeout, kind, _ = next(row for row in _ROUTES if re.fullmatch(row[2], name))
    return _Route(method, path, name, timeout, once=kind == "once", writes=kind != "read" and method != "GET",
                  is_open=bool(re.fullmatch(_OPEN, name)))


@dataclass(repr=False)
class Request:
    route: _Route
    body: bytes | None
    headers: dict[str, str]
    timeout: float
    connect_timeout: float


def printable(value: str, name: str) -> str:
    """Checks a header's value, because the error of http.client would quote it."""
    if not (value.isascii() and value.isprintable()):
        raise ValueError(f"{name} must be printable ASCII, without a line break")
    return value
