"""A client of Lockstep's REST API that fails over between nodes.

    client = Client.from_env()
    encrypted = client.encrypt("alias/app", b"DE89 3704", {"customer": "17"})
    client.decrypt(encrypted.ciphertext, {"customer": "17"})

docs/integrations/rest.md has the settings and the retry rules.
"""

import base64
import functools
import json
import os
import re
import urllib.parse
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, TypeVar

from ._credentials import Credentials
from ._errors import BatchError, Error, all_succeeded
from ._failover import Cluster
from ._request import printable
from ._tls import TLS, FilePath

__all__ = ["BatchError", "Client", "DataKey", "Encrypted", "Error", "PublicKey", "Secret"]

Context = Mapping[str, str] | None
_T = TypeVar("_T")

_CREDENTIALS = [{"session_token"}, {"access_key_id", "secret_access_key"}, {"client_cert", "client_key"},
                {"role", "web_identity_token_file"}]

_MAX_BATCH_BYTES = 60 << 10  # A node serves fewer requests at a time if they exceed 64 KiB.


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

    def __init__(self, addr: str | Sequence[str] = "", *, cacert: FilePath = None, session_token: str | None = None,
                 access_key_id: str | None = None, secret_access_key: str | None = None, client_cert: FilePath = None,
                 client_key: FilePath = None, role: str | None = None, web_identity_token_file: FilePath = None,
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

        tls = TLS(cacert, client_cert, client_key)
        self._cluster = Cluster(addr, tls, spread=spread, timeout=timeout, account=account, region=region)
        self._credentials = Credentials(
            self._cluster, retry_for=retry_for, session_token=session_token, access_key_id=access_key_id,
            secret_access_key=secret_access_key, client_cert=client_cert, role=role,
            web_identity_token_file=web_identity_token_file, account=account)
        self._start_in_process()

    def _start_in_process(self) -> None:
        """After a fork, the parent still uses the connections, and may have held the locks."""
        self.close()
        self._credentials.start_in_process()
        self._cluster.start_in_process()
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
        return f"Client({[node.url for node in self._cluster.nodes]})"

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections. A later call opens new ones."""
        for node in self._cluster.nodes:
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

        request = self._cluster.request(method, path, body, timeout)
        if request.route.writes:
            request.headers["Idempotency-Key"] = printable(str(idempotency_key or uuid.uuid4()), "idempotency_key")
        return self._credentials.send(request)

    def _batch(self, path: str, items: Iterable[dict[str, Any]], convert: Callable[[Any], _T]) -> list[_T]:
        results: list[Any] = []
        for part in _split(items):
            for _, result in zip(part, self.call("POST", path, {"items": part})["results"], strict=True):
                detail = result.get("error")
                results.append(Error(detail["code"], detail["message"]) if detail else convert(result))
        return all_succeeded(results)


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
