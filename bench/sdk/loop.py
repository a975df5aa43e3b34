"""Compares the client's encryptions per second with those of a bare keep-alive loop. See bench/README.md."""

import base64
import http.client
import json
import os
import ssl
import statistics
import time
from collections.abc import Callable

from lockstep_kms import Client

client = Client.from_env()
host = os.environ["LOCKSTEP_ADDR"].split(",")[0].removeprefix("https://")
connection = http.client.HTTPSConnection(host, context=ssl.create_default_context(cafile=os.environ["LOCKSTEP_CACERT"]))
login = f"{os.environ['LOCKSTEP_ACCESS_KEY_ID']}:{os.environ['LOCKSTEP_SECRET_ACCESS_KEY']}"
headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode(), "Content-Type": "application/json"}
PLAINTEXT = bytes(32)
CONTEXT = {"order": "17"}


def bare() -> bytes:
    body = json.dumps({"plaintext": base64.b64encode(PLAINTEXT).decode(), "encryption_context": CONTEXT}).encode()
    connection.request("POST", "/v1/keys/alias%2Fapp/encrypt", body, headers)
    return base64.b64decode(json.loads(connection.getresponse().read())["ciphertext"])


def with_client() -> bytes:
    return client.encrypt("alias/app", PLAINTEXT, CONTEXT).ciphertext


def rate(call: Callable[[], bytes], count: int = 1000) -> float:
    began = time.perf_counter()
    for _ in range(count):
        call()
    return count / (time.perf_counter() - began)


rounds = [(rate(bare), rate(with_client)) for _ in range(26)][5:]  # The first rounds warm up.
print(f"bare {statistics.median(b for b, _ in rounds):.0f}/s, client {statistics.median(c for _, c in rounds):.0f}/s, "
      f"median ratio {statistics.median(c / b for b, c in rounds):.2f}")
