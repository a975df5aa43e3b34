"""The ways in which the proxy of xksproxy misbehaves, each with what AWS KMS makes of it.

The exceptions are those of the table of failure scenarios in the XKS specification. The connection error codes follow
their descriptions in AWS KMS's service model. None stands for a case that these do not define.
"""

import collections

from xksproxy import with_integrity

# A Fault has the exception of creating or updating a store, the code of connecting it, and the exception of CreateKey.
Fault = collections.namedtuple("Fault", "begin store connection key")


def responding(respond):
    return lambda proxy: setattr(proxy, "fault", respond)


def refusing(name):
    return responding(lambda h, _: h.refuse(name))


def sending(*response):
    return responding(lambda h, _: h.reply(*response))


def changing(**fields):
    """Replaces fields of the right answer. None leaves a field out, and a function gets the right value."""
    def respond(h, answer):
        for name, value in fields.items():
            answer[name] = value(answer.get(name, b"?")) if callable(value) else value
        h.reply({name: value for name, value in answer.items() if value is not None})
    return responding(respond)


def vouching_for(**fields):
    """Replaces fields of an encryption, and sends an integrity value that fits them."""
    return responding(lambda h, answer: h.reply(with_integrity(h.fields, {**answer, **fields})))


def presenting(certificate):
    return lambda proxy: proxy.start(certificate)


def flip(raw):
    return raw[:-1] + bytes([raw[-1] ^ 1])


def hang(h, _):
    h.server.stopped.wait()


def slow(h, answer):
    h.server.stopped.wait(0.05)
    h.reply(answer)


def drip(h, _):
    h.reply(b"{", 200, {"Content-Length": 2000})
    while not h.server.stopped.wait(0.05):
        h.wfile.write(b" ")


def hang_up(h, _):
    h.close_connection = True


def fleet(*states):
    return changing(ekmFleetDetails=[{"id": state, "model": "1", "healthStatus": state} for state in states])


STATE, UNREACHABLE, INVALID = "CustomKeyStoreInvalidState", "XksProxyUriUnreachable", "XksProxyInvalidResponse"
MALFORMED = (INVALID, "XKS_PROXY_INVALID_RESPONSE", STATE)
TIMED_OUT = (UNREACHABLE, "XKS_PROXY_TIMED_OUT", STATE)
# AWS's sources differ here. This is the developer guide's exception, and the specification has UNREACHABLE.
BAD_TLS = ("XksProxyInvalidConfiguration", "XKS_PROXY_INVALID_TLS_CONFIGURATION", STATE)

FAULTS = {
    "dead": Fault(lambda proxy: proxy.stop(), UNREACHABLE, "XKS_PROXY_NOT_REACHABLE", STATE),
    "hangs": Fault(responding(hang), *TIMED_OUT),
    "drips": Fault(responding(drip), *TIMED_OUT),
    "hangs up": Fault(responding(hang_up), None, None, STATE),
    "no JSON": Fault(sending(b"<html>"), *MALFORMED),
    "no body": Fault(sending(b""), *MALFORMED),
    "no fields": Fault(sending({}), *MALFORMED),
    "null": Fault(sending(b"null"), *MALFORMED),
    "huge": Fault(changing(padding="x" * (2 << 20)), *MALFORMED),
    "huge header": Fault(responding(lambda h, a: h.reply(a, 200, {"Padding": "x" * (2 << 20)})), None, None, STATE),
    "bare status": Fault(sending(b"Bad Gateway", 502), *MALFORMED),
    # The proxy notes a violation if the client follows.
    "redirects": Fault(sending(b"", 307, {"Location": "/elsewhere"}), *MALFORMED),
    **{name: Fault(presenting(name), *BAD_TLS) for name in ("expired", "misnamed", "untrusted")},
    **{name: Fault(refusing(name), *outcome) for name, outcome in {
        "Validation": MALFORMED,
        "InvalidState": (None, None, "XksKeyInvalidConfiguration"),
        "InvalidCiphertext": (None, None, None),
        "InvalidKeyUsage": (None, None, "XksKeyInvalidConfiguration"),
        "AuthenticationFailed": ("XksProxyIncorrectAuthenticationCredential", "INVALID_CREDENTIALS", STATE),
        "AccessDenied": (None, "XKS_PROXY_ACCESS_DENIED", None),  # The table names one that CreateKey does not have.
        "KeyNotFound": (None, None, "XksKeyNotFound"),
        "InvalidUriPath": ("XksProxyInvalidConfiguration", "XKS_PROXY_INVALID_CONFIGURATION", STATE),
        "Throttling": (UNREACHABLE, None, STATE),
        "Internal": (INVALID, None, STATE),
        "UnsupportedOperation": (None, None, None),
        "DependencyTimeout": (UNREACHABLE, None, STATE),
    }.items()},
}

BAD_ENCRYPTIONS = {
    "no integrity value": changing(ciphertextDataIntegrityValue=None),
    "no base64": changing(ciphertext="*"),
    **{"damaged " + name: changing(**{name: flip}) for name in (
        "ciphertextDataIntegrityValue", "ciphertext", "initializationVector", "authenticationTag",
        "ciphertextMetadata")},
    **{f"{name} of {size} bytes": vouching_for(**{name: bytes(size)}) for name, size in (
        ("ciphertext", 1), ("initializationVector", 13), ("authenticationTag", 12), ("ciphertextMetadata", 21))},
}

BAD_DECRYPTIONS = {
    "damaged": changing(plaintext=flip),
    "short": changing(plaintext=b"x"),
    "long": changing(plaintext=lambda right: right + b"x"),
}
