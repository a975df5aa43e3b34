"""An XKS proxy for tests, written from https://github.com/aws/aws-kms-xksproxy-api-spec alone.

It accepts only what the specification obliges every proxy to accept, and notes everything else as a violation. It
misbehaves on request. Run as a program, it writes its certificates into a directory.
"""

import base64
import collections
import contextlib
import datetime
import hashlib
import hmac
import http.server
import json
import os
import re
import socket
import ssl
import sys
import threading

from cryptography import x509
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

STATUS = {
    "Validation": 400, "InvalidState": 400, "InvalidCiphertext": 400, "InvalidKeyUsage": 400,
    "AuthenticationFailed": 401, "AccessDenied": 403, "KeyNotFound": 404, "InvalidUriPath": 404, "Throttling": 429,
    "Internal": 500, "UnsupportedOperation": 501, "DependencyTimeout": 503,
}
PRIVATE_WORDS = "words for the proxy's administrator"  # AWS KMS never passes an errorMessage on to its caller.

# The required and the optional fields of each request, and the further required fields of its requestMetadata.
FIELDS = {
    "health": ("", "", ""),
    "metadata": ("", "", "awsPrincipalArn"),
    "encrypt": ("plaintext encryptionAlgorithm", "additionalAuthenticatedData ciphertextDataIntegrityValueAlgorithm",
                "awsPrincipalArn kmsKeyArn"),
    "decrypt": ("ciphertext encryptionAlgorithm initializationVector authenticationTag",
                "additionalAuthenticatedData ciphertextMetadata", "awsPrincipalArn kmsKeyArn"),
}
SIZES = {"plaintext": range(1, 4301), "ciphertext": range(1, 4301), "additionalAuthenticatedData": range(8193),
         "ciphertextMetadata": range(21), "initializationVector": (12, 16), "authenticationTag": (16,)}

Call = collections.namedtuple("Call", "kind path fields connection")


class Refusal(Exception):
    """One of the errors in STATUS."""


def require(condition, *what):
    if not condition:
        raise ValueError(*what)


def require_fields(fields, required, optional):
    require(set(required.split()) <= set(fields) <= set(f"{required} {optional}".split()), "fields", list(fields))
    require(all(fields[name] for name in required.split()), "an empty field in", list(fields))


def parse(kind, body):
    fields = json.loads(body)
    required, optional, about = FIELDS[kind]
    require_fields(fields, "requestMetadata " + required, optional)
    require_fields(fields["requestMetadata"], "kmsRequestId kmsOperation " + about,
                   about and "awsSourceVpc awsSourceVpce kmsViaService kmsKeyArn")
    require(fields.get("encryptionAlgorithm", "AES_GCM") == "AES_GCM", "encryptionAlgorithm")
    require(fields.get("ciphertextDataIntegrityValueAlgorithm", "SHA_256") == "SHA_256", "the integrity algorithm")
    for name in SIZES.keys() & fields.keys():
        fields[name] = base64.b64decode(fields[name], validate=True)
        require(len(fields[name]) in SIZES[name], name, len(fields[name]))
    return fields


def with_integrity(fields, answer):
    """Returns the answer to an encryption, with the integrity value that fits it."""
    names = ("ciphertextMetadata", "initializationVector", "ciphertext", "authenticationTag")
    covered = fields.get("additionalAuthenticatedData", b"") + b"".join(answer.get(name, b"") for name in names)
    return {**answer, "ciphertextDataIntegrityValue": hashlib.sha256(covered).digest()}


def authenticated(fields, metadata):
    data = fields.get("additionalAuthenticatedData", b"")
    return len(data).to_bytes(2, "big") + data + bytes([len(metadata)]) + metadata


class Proxy:
    """Serves every path prefix at a port of localhost."""

    def __init__(self, port, certificates):
        self.port, self.certificates = port, certificates
        self.secrets, self.keys = {}, {}  # by access key id, and by external key id
        self.calls, self.violations = [], []
        self.iv_size, self.metadata = 12, b""
        self.fault = None  # if set, it gets the Handler and the right answer, and responds instead
        self.server = None

    def start(self, certificate="good"):
        self.stop()
        self.server = Server(self, os.path.join(self.certificates, certificate + ".pem"))
        threading.Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()

    def stop(self):
        """Closes the port and all connections."""
        if server := self.server:
            self.server = None
            server.shutdown()
            server.server_close()
            for connection in server.connections:
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(connection, socket.SHUT_RDWR)
            server.stopped.set()

    def answer(self, kind, key, fields):
        if kind == "health":
            return {"xksProxyFleetSize": 1, "xksProxyVendor": "tests", "xksProxyModel": "1", "ekmVendor": "tests",
                    "ekmFleetDetails": [{"id": "1", "model": "1", "healthStatus": "ACTIVE"}]}
        if key not in self.keys:
            raise Refusal("KeyNotFound")
        if kind == "metadata":
            return {"keySpec": "AES_256", "keyUsage": ["WRAP", "DECRYPT", "ENCRYPT"], "keyStatus": "ENABLED"}
        return getattr(self, kind)(AESGCM(self.keys[key]), fields)

    def encrypt(self, cipher, fields):
        iv = os.urandom(self.iv_size)
        sealed = cipher.encrypt(iv, fields["plaintext"], authenticated(fields, self.metadata))
        answer = {"ciphertext": sealed[:-16], "authenticationTag": sealed[-16:], "initializationVector": iv}
        if self.metadata:
            answer["ciphertextMetadata"] = self.metadata
        return with_integrity(fields, answer) if "ciphertextDataIntegrityValueAlgorithm" in fields else answer

    def decrypt(self, cipher, fields):
        sealed = fields["ciphertext"] + fields["authenticationTag"]
        data = authenticated(fields, fields.get("ciphertextMetadata", b""))
        try:
            return {"plaintext": cipher.decrypt(fields["initializationVector"], sealed, data)}
        except InvalidTag:
            raise Refusal("InvalidCiphertext")


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, proxy, certificate):
        super().__init__(("127.0.0.1", proxy.port), Handler)
        self.proxy, self.connections, self.stopped = proxy, [], threading.Event()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificate)
        self.tls.maximum_version = ssl.TLSVersion.TLSv1_2  # This is the least that a proxy has to offer.
        self.tls.set_ciphers("ECDHE-ECDSA-AES256-GCM-SHA384")

    def get_request(self):
        plain, address = super().get_request()
        self.connections.append(self.tls.wrap_socket(plain, server_side=True, do_handshake_on_connect=False))
        return self.connections[-1], address

    def handle_error(self, request, address):
        if not isinstance(error := sys.exc_info()[1], OSError):  # A client may hang up at any time.
            self.proxy.violations.append(error)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def do_GET(self):
        require(False, "GET", self.path)

    def do_POST(self):
        proxy, body = self.server.proxy, self.rfile.read(int(self.headers["Content-Length"]))
        route = re.fullmatch(r"[\w/-]*/kms/xks/v1/(?:health|keys/([\w.-]{1,128})/(metadata|encrypt|decrypt))",
                             self.path)
        require(route, "the path", self.path)
        require(self.headers["Content-Type"] == "application/json", self.headers["Content-Type"])
        kind = route[2] or "health"
        self.fields = parse(kind, body)
        if self.fields["requestMetadata"]["kmsOperation"] != "KmsHealthCheck":
            proxy.calls.append(Call(kind, self.path, self.fields, self.client_address))
        try:
            self.authenticate(body)
            answer = proxy.answer(kind, route[1], self.fields)
        except Refusal as e:
            return self.refuse(str(e))
        (proxy.fault or Handler.reply)(self, answer)

    def authenticate(self, body):
        header = re.fullmatch(r"AWS4-HMAC-SHA256 Credential=([A-Z2-7]{20,30})/(\S+), ?SignedHeaders=(\S+), ?"
                              r"Signature=([0-9a-f]{64})", self.headers["Authorization"])
        require(header, "the form of Authorization")
        key_id, scope, signed, signature = header.groups()
        stamp, names = self.headers["X-Amz-Date"], signed.split(";")
        age = datetime.datetime.now(datetime.timezone.utc) - datetime.datetime.strptime(stamp, "%Y%m%dT%H%M%S%z")
        require(abs(age.total_seconds()) <= 300, stamp)
        require(scope == f"{stamp[:8]}/us-east-1/kms-xks-proxy/aws4_request", scope)
        require(names == sorted(names) and {"host", "x-amz-date"} <= set(names), signed)
        require(self.headers["Host"] == f"localhost:{self.server.proxy.port}", self.headers["Host"])
        canonical = "\n".join(["POST", self.path, "", *(f"{name}:{self.headers[name]}" for name in names), "",
                               signed, hashlib.sha256(body).hexdigest()])
        text = "\n".join(["AWS4-HMAC-SHA256", stamp, scope, hashlib.sha256(canonical.encode()).hexdigest()])
        mac = ("AWS4" + self.server.proxy.secrets.get(key_id, os.urandom(32).hex())).encode()
        for part in [*scope.split("/"), text]:
            mac = hmac.digest(mac, part.encode(), "sha256")
        if not hmac.compare_digest(mac.hex(), signature):
            raise Refusal("AuthenticationFailed")

    def refuse(self, name):
        self.reply({"errorName": name + "Exception", "errorMessage": PRIVATE_WORDS}, STATUS[name])

    def reply(self, answer, status=200, headers=None):
        if not isinstance(answer, bytes):
            answer = json.dumps(answer, default=lambda raw: base64.b64encode(raw).decode()).encode()
        self.send_response(status)
        for header in {"Content-Type": "application/json", "Content-Length": len(answer), **(headers or {})}.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(answer)


def write_certificates(directory):
    """Writes ca.pem, and the certificates for Proxy.start with their keys."""
    ca, leaf, stranger = (ec.generate_private_key(ec.SECP256R1()) for _ in range(3))
    now, day, pem = datetime.datetime.now(datetime.timezone.utc), datetime.timedelta(days=1), serialization.Encoding.PEM
    for name, key, signer, host, days in (
            ("ca", ca, ca, "ca", 30), ("good", leaf, ca, "localhost", 30), ("expired", leaf, ca, "localhost", -1),
            ("misnamed", leaf, ca, "other.invalid", 30), ("untrusted", leaf, stranger, "localhost", 30)):
        issuer, subject = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, n)]) for n in ("ca", host))
        draft = x509.CertificateBuilder().issuer_name(issuer).subject_name(subject).public_key(key.public_key())
        draft = draft.serial_number(x509.random_serial_number())
        draft = draft.not_valid_before(now - 2 * day).not_valid_after(now + days * day)
        draft = draft.add_extension(x509.BasicConstraints(key is ca, None), True)
        draft = draft.add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), False)
        with open(os.path.join(directory, name + ".pem"), "wb") as f:
            f.write(draft.sign(signer, hashes.SHA256()).public_bytes(pem))
            if key is leaf:
                f.write(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))


if __name__ == "__main__":
    write_certificates(sys.argv[1])
