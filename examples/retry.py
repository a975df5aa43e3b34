"""Creates a customer's key exactly once, even if the script is rerun or a node fails. Requires only Python.

For ten minutes, repeating a request with the same Idempotency-Key returns the original response."""

import base64
import json
import os
import sys
import urllib.error
import urllib.request

login = f"{os.environ['LOCKSTEP_ACCESS_KEY_ID']}:{os.environ['LOCKSTEP_SECRET_ACCESS_KEY']}"
headers = {
    "Authorization": "Basic " + base64.b64encode(login.encode()).decode(),
    "Content-Type": "application/json",
    "Idempotency-Key": "key-of-customer-17",
}
body = json.dumps({"description": "customer 17"}).encode()


def make_key() -> str:
    problem = "no address"
    for node in os.environ["LOCKSTEP_ADDR"].split(","):
        request = urllib.request.Request(node + "/v1/keys", body, headers)
        try:
            with urllib.request.urlopen(request, timeout=15) as answer:
                return json.load(answer)["key"]["key_id"]
        except urllib.error.HTTPError as refusal:
            problem = refusal.read().decode()
            if refusal.code not in (429, 500, 503):
                break  # another node would say the same
        except OSError as unreachable:
            problem = f"{node}: {unreachable}"
    sys.exit(problem)


print(make_key())
