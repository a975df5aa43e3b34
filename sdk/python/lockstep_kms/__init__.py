"""A client of Lockstep's REST API that fails over between nodes.

    client = Client.from_env()
    encrypted = client.encrypt("alias/app", b"DE89 3704", {"customer": "17"})
    client.decrypt(encrypted.ciphertext, {"customer": "17"})

docs/integrations/rest.md has the settings and the retry rules.
"""

import base64
import contextlib
import copy
import functools
import http.client
import ipaddress
import json
import math
import os
import random
import re
import socket
import ssl
import stat
import threading
import time
import urllib.parse
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from decimal import Decimal
from typing import Any, NamedTuple, TypeVar

__all__ = ["BatchError", "Client", "DataKey", "Encrypted", "Error", "PublicKey", "Secret"]

Context = Mapping[str, str] | None
_Path = str | os.PathLike[str] | None
_T = TypeVar("_T")

_CREDENTIALS = [{"session_token"}, {"access_key_id", "secret_access_key"}, {"client_cert", "client_key"},
                {"role", "web_identity_token_file"}]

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
_NOT_JSON = ("GET /metrics", "GET /v1/sys/snapshot")

_MAY_LAST = ("conflict", "custom_key_store_failed", "issuer_unreachable")  # These get three attempts.
_MAY_HAVE_APPLIED = ("outcome_unknown", "audit_blocked", "internal")
# A retry of a write that has been applied never gets these codes.
_NOT_APPLIED = ("invalid_state", "already_exists", "idempotency_mismatch", "validation", "too_large")
_LONGEST_CALL = 300  # seconds, within which the cluster remembers an idempotency key
_AVOID_FOR = 300  # seconds, after which a node that failed regains its place in the list
_MAX_RESPONSE = 16 << 20
_MAX_PEM = 16 << 20
_MAX_BATCH_BYTES = 60 << 10  # A node serves fewer requests at a time if they exceed 64 KiB.


class Error(Exception):
    """A failed call. status and request_id are None if there was no response."""

    def __init__(self, code: str, message: str, status: int | None = None, request_id: str | None = None) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.status = status
        self.request_id = request_id
        self.reason: str | None = None
        self.retry_after = 0.0
        self.idempotency_key: str | None = None  # set with outcome_unknown

    def __str__(self) -> str:
        details = [self.code, self.status and f"status {self.status}", self.request_id and f"request {self.request_id}"]
        return f"{self.message} ({', '.join(str(detail) for detail in details if detail)})"


class BatchError(Error):
    """Some items of a batch failed. code is that of the first, and results has each item's result or Error."""

    results: list[Any]


@dataclass(frozen=True)
class Encrypted:
    ciphertext: bytes
    key_id: str
    key_version: int | None  # None for asymmetric keys


@dataclass(frozen=True)
class DataKey(Encrypted):
    plaintext: bytes = field(repr=False)


@dataclass(frozen=True)
class PublicKey:
    der: bytes
    key_id: str
    jwk: dict[str, str] | None


@dataclass(frozen=True)
class Secret:
    fields: dict[str, Any] = field(repr=False)
    value: bytes = field(repr=False)  # the JSON text of the fields
    version: int


class Client:
    """Calls one cluster. Create one client and share it: it is safe in threads and after a fork.

    The arguments are the LOCKSTEP_ variables in lower case. timeout replaces the time limits of each attempt, and
    retry_for is how long a call keeps trying. Both are in seconds."""

    def __init__(self, addr: str | Sequence[str] = "", *, cacert: _Path = None, session_token: str | None = None,
                 access_key_id: str | None = None, secret_access_key: str | None = None, client_cert: _Path = None,
                 client_key: _Path = None, role: str | None = None, web_identity_token_file: _Path = None,
                 account: str | None = None, region: str | None = None, site: str | None = None,
                 profile: str | None = None, timeout: float | None = None, retry_for: float = 10,
                 spread: int | str | None = None) -> None:
        if profile:
            raise ValueError("only the lockstep command reads LOCKSTEP_PROFILE: unset it, and set LOCKSTEP_ADDR")
        if site:
            raise ValueError("this client does not support LOCKSTEP_SITE: unset it, and put the site's nodes first in "
                             "LOCKSTEP_ADDR")

        if not re.fullmatch("all|[0-9]*", str(spread or "")):
            raise ValueError("set LOCKSTEP_SPREAD to all, or to the number of addresses to spread calls over")

        self._tls = _TLS(cacert, client_cert, client_key)
        addrs = addr.split(",") if isinstance(addr, str) else addr
        self._nodes = [_Node(url, self._tls) for url in [url.strip() for url in addrs if url.strip()] or [""]]
        self._spread = len(self._nodes) if spread == "all" else min(int(spread or 0), len(self._nodes))
        self._timeout = timeout
        self._retry_for = retry_for
        self._headers = {"User-Agent": "lockstep-python", "Content-Type": "application/json"}
        if account:
            self._headers["Lockstep-Account"] = _printable(account, "LOCKSTEP_ACCOUNT")
        if region:
            self._headers["Lockstep-Region"] = _printable(region, "LOCKSTEP_REGION")

        self._session = _Session("", math.inf, math.inf)
        self._role = ""
        self._token_file = web_identity_token_file or ""
        if session_token:
            self._session.header = "Bearer " + _printable(session_token, "LOCKSTEP_SESSION_TOKEN")
        elif access_key_id or secret_access_key:
            if not (access_key_id and secret_access_key):
                raise ValueError("set both LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY")
            self._session.header = "Basic " + _base64(f"{access_key_id}:{secret_access_key}".encode())
        elif not client_cert:
            if not (role and web_identity_token_file):
                raise ValueError("set LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY, or LOCKSTEP_ROLE and "
                                 "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE; under 'lockstep run', add --keep-credentials")
            arn = f"arn:aws:iam::{account or '000000000000'}:role/{role.removeprefix('role/')}"
            self._role = role if role.startswith("arn:") else arn
            self._session = _Session("", 0, 0)

        self._start_in_process()

    def _start_in_process(self) -> None:
        """After a fork, the parent still uses the connections, and may have held the locks."""
        self.close()
        self._login_lock = threading.Lock()
        self._tls.lock = threading.Lock()
        for node in self._nodes:
            node.dial_lock = threading.Lock()

        # Workers may have seeded the random module alike.
        first = random.SystemRandom().sample(self._nodes[:self._spread], self._spread)
        self._order = first + self._nodes[self._spread:]
        self._pid = os.getpid()

    @classmethod
    def from_env(cls, **overrides: Any) -> "Client":
        """Returns a client that the LOCKSTEP_ variables configure. To ignore a variable, override it with ''. A
        credential among the overrides hides the other kinds in the environment."""
        given = {name: value for name, value in overrides.items() if value is not None}
        kinds = [names for names in _CREDENTIALS if any(map(given.get, names))] or _CREDENTIALS
        names = {"addr", "cacert", "account", "region", "site", "profile", "spread"}.union(*kinds)
        settings: dict[str, Any] = {name: os.environ.get(f"LOCKSTEP_{name.upper()}", "") for name in names}
        return cls(**settings | given)

    def __repr__(self) -> str:
        return f"Client({[node.url for node in self._nodes]})"

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections. A later call opens new ones."""
        for node in self._nodes:
            node.close()

    def encrypt(self, key: str, plaintext: bytes, context: Context = None, *,
                algorithm: str | None = None) -> Encrypted:
        body = _item(context, plaintext=_base64(plaintext), encryption_algorithm=algorithm)
        return _encrypted(self.call("POST", _key_path(key, "encrypt"), body))

    def decrypt(self, ciphertext: bytes, context: Context = None, *, key: str | None = None,
                algorithm: str | None = None) -> bytes:
        """Only an asymmetric ciphertext needs key and algorithm."""
        body = _item(context, ciphertext=_base64(ciphertext), encryption_algorithm=algorithm)
        return _plaintext(self.call("POST", "/v1/decrypt" if key is None else _key_path(key, "decrypt"), body))

    def generate_data_key(self, key: str, context: Context = None, *, size: int = 32) -> DataKey:
        body = _item(context, number_of_bytes=size)
        return _data_key(self.call("POST", _key_path(key, "generate-data-key"), body))

    def re_encrypt(self, key: str, ciphertext: bytes, context: Context = None, *,
                   new_context: Context = None) -> Encrypted:
        """Moves a ciphertext to the current version of key. It keeps its context, unless new_context is given."""
        body = _item(ciphertext=_base64(ciphertext), source_encryption_context=_context(context),
                     destination_encryption_context=_context(context if new_context is None else new_context))
        return _encrypted(self.call("POST", _key_path(key, "re-encrypt"), body))

    def encrypt_batch(self, key: str, items: Iterable[tuple[bytes, Context]]) -> list[Encrypted]:
        bodies = (_item(context, plaintext=_base64(plaintext)) for plaintext, context in items)
        return self._batch(_key_path(key, "encrypt-batch"), bodies, _encrypted)

    def decrypt_batch(self, items: Iterable[tuple[bytes, Context]]) -> list[bytes]:
        bodies = (_item(context, ciphertext=_base64(ciphertext)) for ciphertext, context in items)
        return self._batch("/v1/decrypt-batch", bodies, _plaintext)

    def generate_data_key_batch(self, key: str, contexts: Iterable[Context], *, size: int = 32) -> list[DataKey]:
        bodies = (_item(context, number_of_bytes=size) for context in contexts)
        return self._batch(_key_path(key, "generate-data-key-batch"), bodies, _data_key)

    def re_encrypt_batch(self, key: str, items: Iterable[tuple[bytes, Context]]) -> list[Encrypted]:
        bodies = (_item(context, ciphertext=_base64(ciphertext)) for ciphertext, context in items)
        return self._batch(_key_path(key, "re-encrypt-batch"), bodies, _encrypted)

    def sign(self, key: str, message: bytes, algorithm: str, *, message_type: str | None = None,
             signature_format: str | None = None) -> bytes:
        """For a digest, pass message_type="DIGEST". An ECDSA signature in a JWT needs signature_format="raw"."""
        body = _item(message=_base64(message), signing_algorithm=algorithm, message_type=message_type,
                     signature_format=signature_format)
        return base64.b64decode(self.call("POST", _key_path(key, "sign"), body)["signature"])

    def verify(self, key: str, message: bytes, signature: bytes, algorithm: str, *, message_type: str | None = None,
               signature_format: str | None = None) -> bool:
        """Returns True, or raises an Error with the code invalid_signature."""
        body = _item(message=_base64(message), signature=_base64(signature), signing_algorithm=algorithm,
                     message_type=message_type, signature_format=signature_format)
        return self.call("POST", _key_path(key, "verify"), body)["signature_valid"] is True

    def get_public_key(self, key: str) -> PublicKey:
        response = self.call("GET", _key_path(key, "get-public-key"))
        return PublicKey(base64.b64decode(response["public_key"]), response["key_id"], response.get("jwk"))

    def get_secret(self, name: str, *, version: int | None = None) -> Secret:
        query = "" if version is None else f"?version={version:d}"
        response = self.call("GET", f"/v1/secrets/{_segment(name)}/value{query}")
        value = base64.b64decode(response["value"])
        return Secret(json.loads(value, parse_float=_number), value, response["version"]["version"])

    def put_secret(self, name: str, value: Mapping[str, Any] | bytes, *, cas: int | None = None,
                   idempotency_key: str | None = None) -> int:
        """Replaces all fields, and returns the new version. With cas, it fails with invalid_state unless that is
        the newest version; 0 means that there is none."""
        body = _item(value=_base64(_exact_json(dict(value)) if isinstance(value, Mapping) else value), cas=cas)
        response = self.call("POST", f"/v1/secrets/{_segment(name)}/value", body, idempotency_key=idempotency_key)
        return int(response["version"]["version"])

    def call(self, method: str, path: str, body: Mapping[str, Any] | None = None, *,
             idempotency_key: str | None = None, timeout: float | None = None) -> Any:
        """Calls any route, and returns the parsed response. Encode names in path, and bytes in body, yourself."""
        if self._pid != os.getpid():
            self._start_in_process()

        request = self._request(method, path, body, timeout)
        if request.route.writes:
            request.headers["Idempotency-Key"] = _printable(str(idempotency_key or uuid.uuid4()), "idempotency_key")
        if request.route.is_open:
            return self._send(request, self._retry_for)

        session = self._authorize(request)
        try:
            return self._send(request, self._retry_for)
        except Error as error:
            # A write in doubt has another code. It is not repeated, because a new session may be another caller.
            if error.code != "unauthenticated" or not self._role:
                raise

        if self._session.header == session.header:
            self._session.expires_at = 0
        self._authorize(request)
        return self._send(request, self._retry_for)

    def _request(self, method: str, path: str, body: Mapping[str, Any] | None, timeout: float | None) -> "_Request":
        route = _route(method, path)
        timeout = timeout or self._timeout
        return _Request(route, None if body is None else json.dumps(body).encode(), self._headers.copy(),
                        timeout or route.timeout, timeout or 1)

    def _batch(self, path: str, items: Iterable[dict[str, Any]], convert: Callable[[Any], _T]) -> list[_T]:
        results: list[Any] = []
        for part in _split(items):
            for _, result in zip(part, self.call("POST", path, {"items": part})["results"], strict=True):
                detail = result.get("error")
                results.append(Error(detail["code"], detail["message"]) if detail else convert(result))
        return _all_succeeded(results)

    def _send(self, request: "_Request", retry_for: float) -> Any:
        """Tries each node once, and then goes on in rounds with pauses between them."""
        route = request.route
        began = time.monotonic()
        deadline = began + _LONGEST_CALL
        order = self._nodes if route.path.startswith("/v1/sys/") else self._order  # Some must stay with one node.
        untried = self._nodes[:1] if route.once else order[:]
        ready_at = dict.fromkeys(untried, began)
        errors: dict[_Node, Error] = {}
        in_doubt = False
        refusals = 0
        pause = 0.1
        while True:
            while untried and time.monotonic() < deadline:
                node = min(untried, key=_Node.rank)
                untried.remove(node)
                try:
                    return node.attempt(request)
                except Error as caught:
                    errors[node] = error = caught

                in_doubt |= route.writes and (error.code in _MAY_HAVE_APPLIED or error.reason == "response_lost")
                refusals += error.code in _MAY_LAST
                if not _is_retryable(error) or refusals == 3 or route.once:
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

    def _authorize(self, request: "_Request") -> "_Session":
        session = self._session
        now = time.time()  # The monotonic clock stops while a machine is suspended.
        if now >= session.expires_at:
            session = self._renew(session, self._retry_for)
            if failure := session.error:
                raise Error(failure.code, f"Logging in as {self._role}: {failure.message}", failure.status,
                            failure.request_id)
        elif now >= session.renew_at:  # One caller tries each node once. If that fails, the session is still valid.
            session.renew_at = now + max(10, (session.expires_at - now) / 2)
            session = self._renew(session, retry_for=0)

        if session.header:
            request.headers["Authorization"] = session.header
        return session

    def _renew(self, old: "_Session", retry_for: float) -> "_Session":
        """Logs in, unless another thread has tried since old was read. Waiting threads also share a failure."""
        with self._login_lock:
            if self._session is old:
                try:
                    self._session = self._log_in(retry_for)
                except Error as error:
                    self._session = replace(old, error=error)
            return self._session

    def _log_in(self, retry_for: float) -> "_Session":
        try:
            with open(self._token_file, "rb") as file:
                token = re.sub(rb"[^!-~]", b"", file.read(1 << 20)).decode()  # also a byte order mark, and UTF-16
        except OSError as error:  # The path is omitted, because it may be a token that was set by mistake.
            message = f"LOCKSTEP_WEB_IDENTITY_TOKEN_FILE must name a readable file: {error.strerror}."
            raise Error("invalid_identity_token", message) from None
        if not token:
            raise Error("invalid_identity_token", "The file in LOCKSTEP_WEB_IDENTITY_TOKEN_FILE is empty.")

        name = re.sub(r"[^A-Za-z0-9_+=,.@-]", "-", socket.gethostname())[:64].ljust(2, "-")
        body = {"role_arn": self._role, "role_session_name": name, "web_identity_token": token}
        response = self._send(self._request("POST", "/v1/assume-role-with-web-identity", body, None), retry_for)

        now = time.time()
        expiration = re.sub(r"\.\d+", "", response["expiration"]).replace("Z", "+00:00")  # as Python 3.10 reads it
        life = datetime.fromisoformat(expiration).timestamp() - now
        if life <= 0:  # This machine's clock is ahead, which must not cause a login for every call.
            life = 300
        return _Session("Bearer " + response["session_token"], now + life * 0.75, now + life * 0.98)


@dataclass(repr=False)
class _Session:
    header: str  # the value of Authorization
    renew_at: float
    expires_at: float
    error: Error | None = None  # why the latest renewal failed


class _Route(NamedTuple):
    method: str
    path: str
    name: str  # "METHOD PATH", without the query
    timeout: float
    once: bool
    writes: bool
    is_open: bool  # It needs no credentials.


@functools.lru_cache(maxsize=1024)
def _route(method: str, path: str) -> _Route:
    if not re.fullmatch(r"[A-Za-z]+ /[!-~]*", f"{method} {path}"):
        raise ValueError("call needs an HTTP method, and a percent-encoded path such as /v1/keys/alias%2Fapp")

    method = method.upper()
    name = f"{method} {path.partition('?')[0]}"
    timeout, kind, _ = next(row for row in _ROUTES if re.fullmatch(row[2], name))
    return _Route(method, path, name, timeout, once=kind == "once", writes=kind != "read" and method != "GET",
                  is_open=bool(re.fullmatch(_OPEN, name)))


@dataclass(repr=False)
class _Request:
    route: _Route
    body: bytes | None
    headers: dict[str, str]
    timeout: float
    connect_timeout: float


def _is_this_machine(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host in ("localhost", "host.docker.internal")


class _Node:
    """One address with its idle connections. Threads share those without a lock, because each change is atomic."""

    def __init__(self, addr: str, tls: "_TLS") -> None:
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

    def attempt(self, request: _Request) -> Any:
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

        if response.status == 200 and request.route.name in _NOT_JSON:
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
        if _is_retryable(error):
            self.failure = (False, time.monotonic())
        return error


def _is_retryable(error: Error) -> bool:
    return error.code in ("unavailable", "throttled", *_MAY_LAST) or (error.status or 0) >= 500


def _is_open(sock: socket.socket) -> bool:
    """A write on a connection that the node has closed would look as if it might have been applied."""
    sock.settimeout(0)
    try:
        sock.recv(1)
    except OSError as error:
        return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
    return False


def _exchange(connection: http.client.HTTPConnection, prefix: str,
              request: _Request) -> tuple[http.client.HTTPResponse, bytes]:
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
                if body and route.name not in _NOT_JSON and (len(body) > _MAX_RESPONSE or time.monotonic() > deadline):
                    raise http.client.HTTPException("the response is too large or too slow")
                body += part
            if response.length:
                raise http.client.HTTPException("the response is incomplete")
        return response, bytes(body)
    except BaseException:
        connection.close()
        raise


def _combine(errors: dict[_Node, Error]) -> Error:
    """A 429 decides the code, so that callers back off. Otherwise a node's response does."""
    main = max(errors.values(), key=lambda error: (error.status == 429, bool(error.request_id), bool(error.status)))
    message = "\n".join(["No node could serve the request.", *(error.message for error in errors.values())])
    error = Error(main.code, message, main.status, main.request_id)
    error.reason = main.reason
    error.retry_after = main.retry_after if main.status else 0
    return error


def _unknown(request: _Request, last: Error) -> Error:
    error = Error("outcome_unknown", f"The write may have been applied. {last.message}", last.status, last.request_id)
    error.idempotency_key = None if request.route.once else request.headers["Idempotency-Key"]
    error.__cause__ = last
    return error


class _TLS:
    """The TLS context, which is replaced when the client certificate is renewed. The trusted CAs never change."""

    def __init__(self, cacert: _Path, cert: _Path, key: _Path) -> None:
        self.paths = [os.path.abspath(path or "") for path in (cert, key)]
        self.files = self.stat() if cert else None
        self.context = _tls_context(cacert, cert, key)
        cas = self.context.get_ca_certs(binary_form=True) if cacert and cert else []
        self.cas: bytes | str = b"".join(cas)
        if cacert and cert and len(cas) != self.context.cert_store_stats()["x509"]:  # Some are not CAs.
            if os.path.isfile(cacert):
                with open(cacert, encoding="ascii", errors="ignore") as file:
                    self.cas = file.read()
            else:
                self.files = None  # A pipe cannot be read again.

        self.checked_at = time.monotonic()  # when the latest check began
        self.lock = threading.Lock()

    def stat(self) -> tuple[list[int], list[object]] | None:
        """Returns the files' owners and versions, or None unless both are regular files."""
        try:
            found = [os.stat(path) for path in self.paths]
        except (OSError, ValueError):
            return None
        if not all(stat.S_ISREG(s.st_mode) for s in found):
            return None
        return [s.st_uid for s in found], [(s.st_ino, s.st_size, s.st_mtime_ns, s.st_ctime_ns) for s in found]

    def current(self) -> ssl.SSLContext:
        """Waits only briefly for another thread's check, because a file system can hang."""
        lock = self.lock
        if self.files and lock.acquire(timeout=max(0, self.checked_at + 0.2 - time.monotonic())):
            try:
                if time.monotonic() - self.checked_at >= 1:
                    self.checked_at = time.monotonic()
                    self.renew()
            finally:
                lock.release()
        return self.context

    def renew(self) -> None:
        files = self.stat()
        if not files or not self.files or files[0] != self.files[0] or files == self.files:
            return

        with contextlib.suppress(OSError, ValueError):  # The pair may be half written.
            if _is_valid_now(self.paths[0]):
                context = _tls_context(None, self.paths[0], self.paths[1], self.cas)
                if self.stat() == files:  # Otherwise it may have loaded another certificate than the valid one.
                    self.context = context
                    self.files = files


def _is_valid_now(cert: str) -> bool:
    """Checks the dates of the first certificate in a file. The ssl module has no function for that."""
    with open(cert, "rb") as file:
        pem = re.search(rb"-----BEGIN [A-Z0-9 ]*CERTIFICATE-----([^-]*)", file.read(_MAX_PEM))
    date = rb"(?:\x17\x0d|\x18\x0f)(\d{12}|\d{14})Z"  # a UTCTime or a GeneralizedTime: RFC 5280, section 4.1.2.5
    validity = re.search(date + date, base64.b64decode(pem[1])) if pem else None
    if not validity:
        return False

    start, end = (d if len(d) == 14 else (b"20" if d < b"50" else b"19") + d for d in validity.groups())
    return bool(start <= time.strftime("%Y%m%d%H%M%S", time.gmtime()).encode() <= end)


def _tls_context(cacert: _Path, cert: _Path, key: _Path, cadata: bytes | str = b"") -> ssl.SSLContext:
    try:
        _check_sizes(cacert)
        context = ssl.create_default_context(cafile=cacert or None, cadata=cadata or None)
    except OSError as error:
        raise ValueError(f"set LOCKSTEP_CACERT to the path of a readable PEM file: {error.strerror}") from None
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # An intermediate CA can be the trust anchor.

    if cert or key:
        try:
            _check_sizes(cert, key)
            context.load_cert_chain(cert or "", key or "", password="")
        except OSError as error:
            raise ValueError("set LOCKSTEP_CLIENT_CERT and LOCKSTEP_CLIENT_KEY to the PEM files of a certificate and "
                             f"its key, without a passphrase: {error.strerror}") from None
    return context


def _check_sizes(*paths: _Path) -> None:
    """OpenSSL reads the files itself, and would never reach the end of /dev/zero."""
    for found in (os.stat(path) for path in paths if path):
        if stat.S_ISCHR(found.st_mode) or stat.S_ISBLK(found.st_mode) or found.st_size > _MAX_PEM:
            raise OSError(None, "it is a device, or too large")


def _all_succeeded(results: list[Any]) -> list[Any]:
    failed = [index for index, result in enumerate(results) if isinstance(result, Error)]
    if failed:
        first = results[failed[0]]
        error = BatchError(first.code, f"{len(failed)} of {len(results)} items failed. "
                                       f"Item {failed[0]}: {first.message}")
        error.results = results
        raise error
    return results


def _split(items: Iterable[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    part: list[dict[str, Any]] = []
    size = 0
    for item in items:
        length = len(json.dumps(item)) + 2
        if len(part) == 500 or (part and size + length > _MAX_BATCH_BYTES):
            yield part
            part = []
            size = 0
        part.append(item)
        size += length
    if part:
        yield part


def _printable(value: str, name: str) -> str:
    """Checks a header's value, because the error of http.client would quote it."""
    if not (value.isascii() and value.isprintable()):
        raise ValueError(f"{name} must be printable ASCII, without a line break")
    return value


def _segment(name: str) -> str:
    if name in ("", ".", ".."):
        raise ValueError(f"{name!r} is not the name of a key or secret")
    return urllib.parse.quote(name, safe="")


@functools.lru_cache(maxsize=1024)
def _key_path(key: str, operation: str) -> str:
    return f"/v1/keys/{_segment(key)}/{operation}"


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _context(context: Context) -> dict[str, str] | None:
    pairs = None if context is None else dict(context)
    if pairs and not all(isinstance(value, str) for value in pairs.values()):  # A node would read None as "".
        raise TypeError("the values of an encryption context must be strings")
    return pairs


def _item(context: Context = None, **fields: Any) -> dict[str, Any]:
    fields["encryption_context"] = _context(context)
    return {name: value for name, value in fields.items() if value is not None}


def _number(text: str) -> float | Decimal:
    """Returns a Decimal if a float would be written back as another number."""
    number, exact = float(text), Decimal(text)
    return number if Decimal(repr(number)) == exact else exact


def _exact_json(fields: dict[str, Any]) -> bytes:
    mark = uuid.uuid4().hex  # json.dumps cannot write raw text, so a Decimal passes through it as a marked string.

    def marked(value: object) -> str:
        if not isinstance(value, Decimal) or not value.is_finite():
            raise TypeError(f"a value of type {type(value).__name__} has no exact JSON form")
        return f"{mark}{value}"

    return re.sub(f'"{mark}([^"]*)"', r"\1", json.dumps(fields, default=marked)).encode()


def _plaintext(response: dict[str, Any]) -> bytes:
    return base64.b64decode(response["plaintext"])


def _encrypted(response: dict[str, Any]) -> Encrypted:
    return Encrypted(base64.b64decode(response["ciphertext"]), response["key_id"], response.get("key_version"))


def _data_key(response: dict[str, Any]) -> DataKey:
    return DataKey(**vars(_encrypted(response)), plaintext=_plaintext(response))
