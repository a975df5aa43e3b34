"""The Authorization header, and the logins that renew a role's session."""

import base64
import math
import re
import socket
import threading
import time
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from ._errors import Error
from ._failover import Cluster
from ._request import Request, printable
from ._tls import FilePath


@dataclass(repr=False)
class _Session:
    header: str  # the value of Authorization
    renew_at: float
    expires_at: float
    error: Error | None = None  # why the latest renewal failed


class Credentials:
    """Sends requests to a cluster as one caller."""

    def __init__(self, cluster: Cluster, *, retry_for: float, session_token: str | None, access_key_id: str | None,
                 secret_access_key: str | None, client_cert: FilePath, role: str | None,
                 web_identity_token_file: FilePath, account: str | None) -> None:
        self._cluster = cluster
        self._retry_for = retry_for
        self._session = _Session("", math.inf, math.inf)
        self._role = ""
        self._token_file = web_identity_token_file or ""
        if session_token:
            self._session.header = "Bearer " + printable(session_token, "LOCKSTEP_SESSION_TOKEN")
        elif access_key_id or secret_access_key:
            if not (access_key_id and secret_access_key):
                raise ValueError("set both LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY")
            self._session.header = "Basic " + base64.b64encode(f"{access_key_id}:{secret_access_key}".encode()).decode()
        elif not client_cert:
            if not (role and web_identity_token_file):
                raise ValueError("set LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY, or LOCKSTEP_ROLE and "
                                 "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE; under 'lockstep run', add --keep-credentials")
            arn = f"arn:aws:iam::{account or '000000000000'}:role/{role.removeprefix('role/')}"
            self._role = role if role.startswith("arn:") else arn
            self._session = _Session("", 0, 0)

    def start_in_process(self) -> None:
        self._login_lock = threading.Lock()

    def send(self, request: Request) -> Any:
        if request.route.is_open:
            return self._cluster.send(request, self._retry_for)

        session = self._authorize(request)
        try:
            return self._cluster.send(request, self._retry_for)
        except Error as error:
            # A write in doubt has another code. It is not repeated, because a new session may be another caller.
            if error.code != "unauthenticated" or not self._role:
                raise

        if self._session.header == session.header:
            self._session.expires_at = 0
        self._authorize(request)
        return self._cluster.send(request, self._retry_for)

    def _authorize(self, request: Request) -> _Session:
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

    def _renew(self, old: _Session, retry_for: float) -> _Session:
        """Logs in, unless another thread has tried since old was read. Waiting threads also share a failure."""
        with self._login_lock:
            if self._session is old:
                try:
                    self._session = self._log_in(retry_for)
                except Error as error:
                    self._session = replace(old, error=error)
            return self._session

    def _log_in(self, retry_for: float) -> _Session:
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
        request = self._cluster.request("POST", "/v1/assume-role-with-web-identity", body, None)
        response = self._cluster.send(request, retry_for)

        now = time.time()
        expiration = re.sub(r"\.\d+", "", response["expiration"]).replace("Z", "+00:00")  # as Python 3.10 reads it
        life = datetime.fromisoformat(expiration).timestamp() - now
        if life <= 0:  # This machine's clock is ahead, which must not cause a login for every call.
            life = 300
        return _Session("Bearer " + response["session_token"], now + life * 0.75, now + life * 0.98)
