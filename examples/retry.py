"""Creates a customer's key exactly once, even if the script is rerun or a node fails. Requires only Python.

For ten minutes, repeating a request with the same Idempotency-Key returns the original response. The rules for retries
are in docs/integrations/rest.md."""

import base64
import http.client
import json
import os
import random
import ssl
import sys
import time
import urllib.error
import urllib.request
from typing import Any

NODES = [node.strip().rstrip("/") for node in os.environ["LOCKSTEP_ADDR"].split(",") if node.strip()]
TLS = ssl.create_default_context(cafile=os.environ.get("LOCKSTEP_CACERT") or None)
LOGIN = f"{os.environ['LOCKSTEP_ACCESS_KEY_ID']}:{os.environ['LOCKSTEP_SECRET_ACCESS_KEY']}"
RETRY_CODES = ("conflict", "custom_key_store_failed", "issuer_unreachable")
ROUNDS = 6
DOUBT = "An earlier attempt may have applied the write.\n"


def send(request: urllib.request.Request) -> tuple[int, http.client.HTTPMessage, bytes]:
    """Returns the status, headers and body of any response."""
    try:
        response = urllib.request.urlopen(request, timeout=5, context=TLS)
    except urllib.error.HTTPError as refusal:
        response = refusal
    with response:
        return response.status, response.headers, response.read()


def error_code(body: bytes) -> str:
    try:
        return json.loads(body)["error"]["code"]
    except (ValueError, LookupError, TypeError):  # A load balancer sent its own error page.
        return ""


def post(path: str, body: dict[str, Any], idempotency_key: str) -> dict[str, Any]:
    """Tries each node in turn, and pauses between rounds."""
    headers = {
        "Authorization": "Basic " + base64.b64encode(LOGIN.encode()).decode(),
        "Content-Type": "application/json",
        "Idempotency-Key": idempotency_key,  # the same for all attempts
    }
    problems: dict[str, str] = {}
    doubt = ""
    pause = 0.0
    for round_number in range(ROUNDS):
        time.sleep(pause)
        pause = random.uniform(0.1, 0.2) * 2**round_number
        for node in NODES:
            try:
                status, meta, answer = send(urllib.request.Request(node + path, json.dumps(body).encode(), headers))
            except (OSError, http.client.HTTPException) as lost:
                problems[node] = f"{node}: {lost}"
                doubt = DOUBT
                continue
            if status < 300:
                return json.loads(answer)
            problems[node] = f"{node}: status {status}: {answer.decode(errors='replace').strip()}"
            if status < 500 and status != 429 and error_code(answer) not in RETRY_CODES:
                sys.exit(doubt + "\n".join(problems.values()))  # Another node would say the same.
            if status >= 500:
                doubt = DOUBT
            if (retry_after := meta.get("Retry-After", "")).isdigit():
                pause = max(pause, int(retry_after))
    sys.exit("\n".join(["No attempt succeeded, but the write may have been applied.", *problems.values()]))


print(post("/v1/keys", {"description": "customer 17"}, "key-of-customer-17")["key"]["key_id"])
