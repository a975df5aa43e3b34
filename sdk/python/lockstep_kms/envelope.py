"""Envelope encryption in the layout of Tink's KMS envelope, with AES-256-GCM:

    length of the next field (4 bytes, big-endian) | encrypted data key | nonce (12) | encrypted data | tag (16)

This module needs the package cryptography: pip install 'lockstep-kms[envelope]'.
"""

import collections
import os
import re
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from . import BatchError, Client, Error
from ._errors import all_succeeded

try:
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
except ImportError as missing:
    raise ImportError("lockstep_kms.envelope needs the package cryptography: pip install cryptography") from missing

__all__ = ["Envelope"]

_NONCE = 12
_TAG = 16
_KEY_FIELD = 0x1a  # Tink encrypts a data key as the protobuf message AesGcmKey, which has only this field.


class _Parts(NamedTuple):
    wrapped: bytes  # the encrypted data key
    payload: memoryview


class Envelope:
    """Encrypts values of any size, each with its own data key. It is safe in threads and after a fork.

    It accepts only envelopes of the given key. If that is an alias and the alias moves, earlier envelopes fail with
    incorrect_key. The associated data is checked locally, so neither policies nor the audit log see it."""

    def __init__(self, client: Client, key: str) -> None:
        if not key:  # A decryption would accept any key.
            raise ValueError("an Envelope needs a key's ARN, ID or alias")
        self._client = client
        self._key = key

    def encrypt(self, plaintext: bytes, associated_data: bytes | None = None) -> bytes:
        data_key = os.urandom(32)
        nonce = os.urandom(_NONCE)
        cipher = Cipher(algorithms.AES(data_key), modes.GCM(nonce)).encryptor()
        cipher.authenticate_additional_data(_associated(associated_data))
        encrypted = cipher.update(plaintext) + cipher.finalize()

        wrapped = self._client.encrypt(self._key, bytes([_KEY_FIELD, len(data_key)]) + data_key).ciphertext
        return _join(wrapped, nonce, encrypted, cipher.tag)

    def decrypt(self, ciphertext: bytes, associated_data: bytes | None = None) -> bytes:
        parts = _split(ciphertext)
        return _open(self._client.decrypt(parts.wrapped, key=self._key), parts.payload, associated_data)

    def decrypt_batch(self, items: Iterable[tuple[bytes, bytes | None]]) -> list[bytes]:
        """Decrypts pairs of an envelope and its associated data. An alias costs one more request."""
        pairs = list(items)
        results, pending = _split_all(ciphertext for ciphertext, _ in pairs)
        key_id = self._find_key_id(pending, results)
        for index in [index for index, parts in pending.items() if _key_id(parts.wrapped) != key_id]:
            results[index] = self._foreign()
            del pending[index]

        for index, data_key in _each(self._client.decrypt_batch, pending):
            try:
                results[index] = data_key if isinstance(data_key, Error) else _open(
                    data_key, pending[index].payload, pairs[index][1])
            except Error as error:
                results[index] = error
        return all_succeeded(results)

    def re_encrypt_batch(self, ciphertexts: Iterable[bytes]) -> list[bytes]:
        """Moves the data keys to the key's current version. It neither changes nor verifies the data."""
        results, pending = _split_all(ciphertexts)
        for index, moved in _each(lambda items: self._client.re_encrypt_batch(self._key, items), pending):
            if isinstance(moved, Error):
                results[index] = moved
            elif _key_id(moved.ciphertext) != _key_id(pending[index].wrapped):
                results[index] = self._foreign()
            else:
                results[index] = _join(moved.ciphertext, pending[index].payload)
        return all_succeeded(results)

    def _find_key_id(self, pending: dict[int, _Parts], results: list[Any]) -> str:
        """Returns the key's ID in hexadecimal, or "". For an alias, it decrypts data keys until one succeeds, because
        describing the alias would need another permission. An item that fails moves from pending to results."""
        if match := re.fullmatch("(?:arn:(?:[^:]*:){4}key/)?(?:mrk-)?([0-9a-f-]{32,36})", self._key):
            return match[1].replace("-", "")

        counts = collections.Counter(_key_id(parts.wrapped) for parts in pending.values())
        foreign = set()
        for index, parts in sorted(pending.items(), key=lambda item: -counts[_key_id(item[1].wrapped)]):
            if _key_id(parts.wrapped) in foreign:
                continue
            try:
                self._client.decrypt(parts.wrapped, key=self._key)
                return _key_id(parts.wrapped)
            except Error as error:
                if error.code == "incorrect_key":
                    foreign.add(_key_id(parts.wrapped))
                elif error.code in ("invalid_ciphertext", "key_disabled"):  # The latter may concern one version.
                    results[index] = error
                    del pending[index]
                else:
                    raise
        return ""

    def _foreign(self) -> Error:
        return Error("incorrect_key", f"The envelope was not encrypted with {self._key}.")


def _invalid() -> Error:
    return Error("invalid_ciphertext", "The envelope is not valid: it was cut or modified, or encrypted with different "
                                       "associated data.")


def _associated(data: bytes | None) -> bytes:
    return b"" if data is None else bytes(memoryview(data))


def _key_id(wrapped: bytes) -> str:
    return wrapped[2:18].hex()


def _join(wrapped: bytes, *payload: bytes | memoryview) -> bytes:
    return b"".join([len(wrapped).to_bytes(4, "big"), wrapped, *payload])


def _split(envelope: bytes) -> _Parts:
    view = memoryview(envelope).cast("B")
    length = int.from_bytes(view[:4], "big")
    if not 22 <= length <= min(4096, len(view) - 4 - _NONCE - _TAG) or view[4] != 1:  # a ciphertext's header
        raise _invalid()
    return _Parts(bytes(view[4:4 + length]), view[4 + length:])


def _split_all(envelopes: Iterable[bytes]) -> tuple[list[Any], dict[int, _Parts]]:
    """Returns a list with the errors of malformed envelopes, and the parts of the others by their index."""
    results: list[Any] = []
    pending = {}
    for index, envelope in enumerate(envelopes):
        try:
            pending[index] = _split(envelope)
            results.append(None)
        except Error as error:
            results.append(error)
    return results, pending


def _each(batch: Callable[[list[tuple[bytes, None]]], list[Any]],
          pending: dict[int, _Parts]) -> Iterable[tuple[int, Any]]:
    """Sends the data keys in a batch, and returns each index with its result or Error."""
    try:
        return zip(pending, batch([(parts.wrapped, None) for parts in pending.values()]))
    except BatchError as error:
        return zip(pending, error.results)


def _open(message: bytes, payload: memoryview, associated_data: bytes | None) -> bytes:
    data_key = message[2:]
    if len(data_key) not in (16, 32) or message[:2] != bytes([_KEY_FIELD, len(data_key)]):
        raise _invalid()

    mode = modes.GCM(bytes(payload[:_NONCE]), bytes(payload[-_TAG:]))
    cipher = Cipher(algorithms.AES(data_key), mode).decryptor()
    cipher.authenticate_additional_data(_associated(associated_data))
    try:
        return cipher.update(payload[_NONCE:-_TAG]) + cipher.finalize()
    except InvalidTag:
        raise _invalid() from None
