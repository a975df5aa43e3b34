"""One attempt at one node."""

import copy
import http.client
import ipaddress
import json
import math
import re
import socket
import ssl
import threading
import time
import urllib.parse
from typing import Any

from ._errors import Error, is_retryable
from ._request import NOT_JSON, Request
from ._tls import TLS

_AVOID_FOR = 300  # seconds, after which a node that failed regains its place in the list
_MAX_RESPONSE = 16 << 20


def _is_this_machine(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host in ("localhost", "host.docker.internal")


class Node:
    """One address with its idle connections. Threads share those without a lock, because each change is atomic."""

    def __init__(self, addr: str, tls: TLS) -> None:
        try:
            url = urllib.parse.urlsplit(addr)
            self.host = (url.hostname or "").encode("idna").decode()
            self.port = url.port or (443 if url.scheme == "https" else 80)
            valid = url.scheme in ("http", "https") and self.host and re.fullmatch("[!-~]*", self.host + url.path)
        except ValueError:
            valid = False
        if not valid:  # The address is omitted, because it may contain a password.
            raise ValueError("set LOCKSTEP_ADDR to the nodes' URLs, separated by commas, such as "
                             "https://kms1.example.com:8200")
        if url.scheme == "http" and not _is_this_machine(self.host):
            raise ValueError(f"http://{self.host} would send credentials over the network in clear text: use https://")

        self.prefix = url.path.rstrip("/")
        self.url = f"{url.scheme}://{url.netloc.rpartition('@')[2]}{self.prefix}"
        self.tls = tls if url.scheme == "https" else None
        self.idle: list[tuple[http.client.HTTPConnection, float]] = []
        self.failure = (False, -math.inf)  # whether the node last failed without a response, and when
        self.struggles = False  # A dial has failed, and no handshake has been quick since.
        self.dial_error: OSError | None = None  # the latest
        self.dial_lock = threading.Lock()

    def rank(self) -> tuple[bool, float]:
        """Nodes that have failed come last, the latest last. Silence counts for more, because it costs a timeout."""
        return self.failure if time.monotonic() - self.failure[1] < _AVOID_FOR else (False, -math.inf)

    def close(self) -> None:
        while entry := self.take_idle():
            entry[0].close()

    def take_idle(self) -> tuple[http.client.HTTPConnection, float] | None:
        try:
            return self.idle.pop()
        except IndexError:
            return None

    def reuse(self, context: ssl.SSLContext | None) -> http.client.HTTPConnection | None:
        while entry := self.take_idle():
            connection, idle_since = entry
            is_recent = time.monotonic() - idle_since < 60  # Firewalls drop old ones silently.
            if is_recent and getattr(connection.sock, "context", None) is context and _is_open(connection.sock):
                return connection
            connection.close()
        return None

    def connect(self, timeout: float) -> http.client.HTTPConnection:
        """While the node struggles, one thread dials at a time. More handshakes would keep it overloaded."""
        context = self.tls.current() if self.tls else None
        if connection := self.reuse(context):
            return connection

        if self.struggles:
            earlier = self.dial_error
            lock = self.dial_lock
            if not lock.acquire(timeout=timeout):
                raise TimeoutError("timed out")
            try:
                if connection := self.reuse(context):
                    return connection
                if self.dial_error and self.dial_error is not earlier:
                    raise copy.copy(self.dial_error)
                if self.struggles:
                    return self.dial(context, timeout)
            finally:
                lock.release()
        return self.dial(context, timeout)

    def dial(self, context: ssl.SSLContext | None, timeout: float) -> http.client.HTTPConnection:
        connection = (http.client.HTTPSConnection(self.host, self.port, timeout=timeout, context=context) if context
                      else http.client.HTTPConnection(self.host, self.port, timeout=timeout))
        began = time.monotonic()
        try:
            connection.connect()
        except OSError as error:
            self.dial_error = copy.copy(error)  # The traceback would keep the request's plaintext.
            self.struggles = True
            raise

        took = time.monotonic() - began
        if took < timeout / 2 or took > 2 * timeout:  # Only the name lookup, which has no limit, takes that long.
            self.struggles = False
        return connection

    def attempt(self, request: Request) -> Any:
        connection = None
        try:
            connection = self.connect(request.connect_timeout)
            response, body = _exchange(connection, self.prefix, request)
        except (OSError, http.client.HTTPException) as cause:
            raise self.lost(cause, sent=connection is not None) from None

        if connection.sock:
            self.idle.append((connection, time.monotonic()))
        elif response.status == 503:  # Behind a load balancer, other connections may lead to the same node.
            self.close()

        if response.status == 200 and request.route.name in NOT_JSON:
            return body
        try:
            parsed = json.loads(body.decode())
        except (ValueError, RecursionError):
            parsed = None
        if not isinstance(parsed, dict):
            raise self.refused(response, None)
        if 200 <= response.status < 300 or (request.route.name == "GET /v1/sys/health" and "sealed" in parsed):
            return parsed
        raise self.refused(response, parsed.get("error"))

    def lost(self, cause: Exception, sent: bool) -> Error:
        self.failure = (True, time.monotonic())
        if sent:
            self.close()

        if isinstance(cause, ssl.SSLCertVerificationError):
            error = Error("unavailable", f"{self.url}: certificate rejected: {cause.verify_message}; check "
                                         "LOCKSTEP_CACERT and the address")
            error.retry_after = math.inf
        else:
            error = Error("unavailable", f"{self.url}: {cause}")
        error.reason = "response_lost" if sent else None
        return error

    def refused(self, response: http.client.HTTPResponse, detail: Any) -> Error:
        status = response.status
        if not (isinstance(detail, dict) and isinstance(detail.get("code"), str)):  # such as a proxy's error page
            hint = " It may require https://." if status == 400 and not self.tls else ""
            detail = {"message": f"The response is not from Lockstep.{hint}"}
            if 300 <= status < 500:
                detail["code"] = "throttled" if status == 429 else "invalid_request"
            else:
                detail |= {"code": "unavailable", "reason": "response_lost"}

        error = Error(detail["code"], f"{self.url}: {detail.get('message')}", status, detail.get("request_id"))
        error.reason = detail.get("reason")
        if (seconds := response.getheader("Retry-After", "")).isdecimal():
            error.retry_after = float(seconds)
        if is_retryable(error):
            self.failure = (False, time.monotonic())
        return error


def _is_open(sock: socket.socket) -> bool:
    """A write on a connection that the node has closed would look as if it might have been applied."""
    sock.settimeout(0)
    try:
        sock.recv(1)
    except OSError as error:
        return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
    return False


def _exchange(connection: http.client.HTTPConnection, prefix: str,
              request: Request) -> tuple[http.client.HTTPResponse, bytes]:
    route = request.route
    deadline = time.monotonic() + request.timeout
    try:
        connection.sock.settimeout(request.timeout)
        try:
            connection.request(route.method, prefix + route.path, request.body, request.headers)
        except (ConnectionError, ssl.SSLEOFError):
            pass  # A node refuses a large body without reading it, and its response may have arrived.

        body = bytearray()
        with connection.getresponse() as response:
            while response.length != 0 and (part := response.read1(1 << 16)):
                if body and route.name not in NOT_JSON and (len(body) > _MAX_RESPONSE or time.monotonic() > deadline):
                    raise http.client.HTTPException("the response is too large or too slow")
                body += part
            if response.length:
                raise http.client.HTTPException("the response is incomplete")
        return response, bytes(body)
    except BaseException:
        connection.close()
        raise
