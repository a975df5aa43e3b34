"""Failover: which node gets a request next, and when a call gives up."""

import json
import random
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

from ._errors import MAY_LAST, Error, is_retryable
from ._node import Node
from ._request import Request, find_route, printable
from ._tls import TLS

_MAY_HAVE_APPLIED = ("outcome_unknown", "audit_blocked", "internal")
# A retry of a write that has been applied never gets these codes.
_NOT_APPLIED = ("invalid_state", "already_exists", "idempotency_mismatch", "validation", "too_large")
_LONGEST_CALL = 300  # seconds, within which the cluster remembers an idempotency key


class Cluster:
    """The nodes, and the settings that all requests share."""

    def __init__(self, addr: str | Sequence[str], tls: TLS, *, spread: int | str | None, timeout: float | None,
                 account: str | None, region: str | None) -> None:
        self._tls = tls
        addrs = addr.split(",") if isinstance(addr, str) else addr
        self.nodes = [Node(url, self._tls) for url in [url.strip() for url in addrs if url.strip()] or [""]]
        self._spread = len(self.nodes) if spread == "all" else min(int(spread or 0), len(self.nodes))
        self._timeout = timeout
        self._headers = {"User-Agent": "lockstep-python", "Content-Type": "application/json"}
        if account:
            self._headers["Lockstep-Account"] = printable(account, "LOCKSTEP_ACCOUNT")
        if region:
            self._headers["Lockstep-Region"] = printable(region, "LOCKSTEP_REGION")

    def start_in_process(self) -> None:
        self._tls.lock = threading.Lock()
        for node in self.nodes:
            node.dial_lock = threading.Lock()

        # Workers may have seeded the random module alike.
        first = random.SystemRandom().sample(self.nodes[:self._spread], self._spread)
        self._order = first + self.nodes[self._spread:]

    def request(self, method: str, path: str, body: Mapping[str, Any] | None, timeout: float | None) -> Request:
        route = find_route(method, path)
        timeout = timeout or self._timeout
        return Request(route, None if body is None else json.dumps(body).encode(), self._headers.copy(),
                       timeout or route.timeout, timeout or 1)

    def send(self, request: Request, retry_for: float) -> Any:
        """Tries each node once, and then goes on in rounds with pauses between them."""
        route = request.route
        began = time.monotonic()
        deadline = began + _LONGEST_CALL
        order = self.nodes if route.path.startswith("/v1/sys/") else self._order  # Some must stay with one node.
        untried = self.nodes[:1] if route.once else order[:]
        ready_at = dict.fromkeys(untried, began)
        errors: dict[Node, Error] = {}
        in_doubt = False
        refusals = 0
        pause = 0.1
        while True:
            while untried and time.monotonic() < deadline:
                node = min(untried, key=Node.rank)
                untried.remove(node)
                try:
                    return node.attempt(request)
                except Error as caught:
                    errors[node] = error = caught

                in_doubt |= route.writes and (error.code in _MAY_HAVE_APPLIED or error.reason == "response_lost")
                refusals += error.code in MAY_LAST
                if not is_retryable(error) or refusals == 3 or route.once:
                    raise _unknown(request, error) if in_doubt and error.code not in _NOT_APPLIED else error

                rate_limited = error.status == 429 and error.reason != "node_busy"  # That concerns all nodes.
                for other in ready_at if rate_limited else [node]:
                    ready_at[other] = max(ready_at[other], time.monotonic() + error.retry_after)
                if rate_limited:
                    break

            deadline = min(deadline, began + retry_for)
            wait = max(0, min(ready_at.values()) - time.monotonic()) + random.uniform(pause, 2 * pause)
            if time.monotonic() + wait >= deadline:
                raise _unknown(request, _combine(errors)) if in_doubt else _combine(errors)
            time.sleep(wait)
            pause = min(2 * pause, 0.5)
            untried = [node for node, at in ready_at.items() if at <= time.monotonic()]


def _combine(errors: dict[Node, Error]) -> Error:
    """A 429 decides the code, so that callers back off. Otherwise a node's response does."""
    main = max(errors.values(), key=lambda error: (error.status == 429, bool(error.request_id), bool(error.status)))
    message = "\n".join(["No node could serve the request.", *(error.message for error in errors.values())])
    error = Error(main.code, message, main.status, main.request_id)
    error.reason = main.reason
    error.retry_after = main.retry_after if main.status else 0
    return error


def _unknown(request: Request, last: Error) -> Error:
    error = Error("outcome_unknown", f"The write may have been applied. {last.message}", last.status, last.request_id)
    error.idempotency_key = None if request.route.once else request.headers["Idempotency-Key"]
    error.__cause__ = last
    return error
