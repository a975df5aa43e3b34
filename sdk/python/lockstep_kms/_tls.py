"""The trusted CAs and the client certificate."""

import base64
import contextlib
import os
import re
import ssl
import stat
import threading
import time

FilePath = str | os.PathLike[str] | None

_MAX_PEM = 16 << 20


class TLS:
    """The TLS context, which is replaced when the client certificate is renewed. The trusted CAs never change."""

    def __init__(self, cacert: FilePath, cert: FilePath, key: FilePath) -> None:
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


def _tls_context(cacert: FilePath, cert: FilePath, key: FilePath, cadata: bytes | str = b"") -> ssl.SSLContext:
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


def _check_sizes(*paths: FilePath) -> None:
    """OpenSSL reads the files itself, and would never reach the end of /dev/zero."""
    for found in (os.stat(path) for path in paths if path):
        if stat.S_ISCHR(found.st_mode) or stat.S_ISBLK(found.st_mode) or found.st_size > _MAX_PEM:
            raise OSError(None, "it is a device, or too large")
