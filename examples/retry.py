"""Creates a customer's key exactly once, even if the script is rerun or a node fails.

The client retries on other nodes by itself. To cover a rerun too, give the write an idempotency key: for ten minutes,
a repeat creates nothing, and returns the current state of the key that the first request created."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "sdk/python"))  # not needed once the client is installed
from lockstep_kms import Client, Error  # noqa: E402

client = Client.from_env(site="", profile="")  # Ignore these variables, which the client does not support.
try:
    created = client.call("POST", "/v1/keys", {"description": "customer 17"}, idempotency_key="key-of-customer-17")
except Error as error:
    sys.exit(str(error))  # If error.code is outcome_unknown, run the script again.
print(created["key"]["key_id"])
