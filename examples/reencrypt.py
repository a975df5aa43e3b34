"""Moves the ciphertexts of a SQLite table to a new key version while the application runs. Requires only Python.

    reencrypt.py DATABASE KEY VERSION

Adapt the SQL and context() to your table. The job exits with status 0 only if no row is left below
VERSION, and is safe to interrupt and repeat. See docs/operations/rotation.md."""

import base64
import http.client
import json
import os
import random
import sqlite3
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

# The table is orders(id INTEGER PRIMARY KEY, ciphertext TEXT, key_version INTEGER), with ciphertexts in base64.
STALE = "FROM orders WHERE ciphertext IS NOT NULL AND (key_version IS NULL OR key_version < ?)"
SELECT = f"SELECT id, CAST(ciphertext AS TEXT) {STALE} AND id > ? ORDER BY id LIMIT 500"
# Comparing the ciphertext keeps the job from overwriting a value that the application has written in the meantime.
UPDATE = "UPDATE orders SET ciphertext = ?, key_version = ? WHERE id = ? AND ciphertext = ?"

NODES = [node.strip().rstrip("/") for node in os.environ["LOCKSTEP_ADDR"].split(",") if node.strip()]
TLS = ssl.create_default_context(cafile=os.environ.get("LOCKSTEP_CACERT") or None)
LOGIN = f"{os.environ['LOCKSTEP_ACCESS_KEY_ID']}:{os.environ['LOCKSTEP_SECRET_ACCESS_KEY']}"
HEADERS = {"Authorization": "Basic " + base64.b64encode(LOGIN.encode()).decode(), "Content-Type": "application/json"}
ROUNDS = 8


def context(row_id: int) -> dict[str, str]:
    """Returns the encryption context that the application uses for a row."""
    return {"order": str(row_id)}


def post(path: str, body: dict[str, Any]) -> dict[str, Any]:
    """Uses one node until it fails, and then tries the others. Re-encryption is always safe to repeat."""
    pause = 0.0
    for round_number in range(ROUNDS):
        time.sleep(pause)
        pause = random.uniform(0.1, 0.2) * 2**round_number
        for _ in range(len(NODES)):
            request = urllib.request.Request(NODES[0] + path, json.dumps(body).encode(), HEADERS)
            try:
                with urllib.request.urlopen(request, timeout=5, context=TLS) as response:
                    return json.load(response)
            except urllib.error.HTTPError as refusal:
                problem = f"{NODES[0]}: status {refusal.code}: {refusal.read().decode(errors='replace').strip()}"
                if refusal.code < 500 and refusal.code != 429:
                    sys.exit(problem)  # Another node would say the same.
                if (retry_after := refusal.headers.get("Retry-After", "")).isdigit():
                    pause = max(pause, int(retry_after))
            except (OSError, http.client.HTTPException) as lost:
                problem = f"{NODES[0]}: {lost}"
            NODES.append(NODES.pop(0))

    sys.exit(f"No node served the request. {problem}")


def move(db: sqlite3.Connection, key: str, version: int, rows: list[tuple[int, str]]) -> int:
    """Re-encrypts one batch, reports the rows that fail, and returns the number of updated rows."""
    items = [{"ciphertext": old, "encryption_context": context(row_id)} for row_id, old in rows]
    results = post(f"/v1/keys/{urllib.parse.quote(key, safe='')}/re-encrypt-batch", {"items": items})["results"]

    updates = []
    for (row_id, old), result in zip(rows, results):
        if "error" in result:
            print(f"row {row_id}: {result['error']['code']}: {result['error']['message']}", file=sys.stderr)
        elif result["key_version"] < version:
            sys.exit(f"{key} encrypts with version {result['key_version']}, not {version}. Rotate it first.")
        else:
            updates.append((result["ciphertext"], result["key_version"], row_id, old))

    with db:
        return db.executemany(UPDATE, updates).rowcount


def main() -> None:
    if len(sys.argv) != 4 or not sys.argv[3].isdigit():
        sys.exit("usage: reencrypt.py DATABASE KEY VERSION")
    db = sqlite3.connect(f"file:{urllib.parse.quote(sys.argv[1])}?mode=rw", uri=True, timeout=60)  # It must exist.
    db.text_factory = lambda raw: raw.decode(errors="replace")  # A damaged row must fail alone.
    key = sys.argv[2]
    version = int(sys.argv[3])

    moved = 0
    last_id = float("-inf")
    while rows := db.execute(SELECT, (version, last_id)).fetchall():
        moved += move(db, key, version, rows)
        last_id = rows[-1][0]

    # Counting again also finds rows that a slow writer has left under an old version.
    (left,) = db.execute(f"SELECT count(*) {STALE}", (version,)).fetchone()
    print(f"{moved} rows moved, {left} left below version {version}")
    sys.exit(1 if left else 0)


if __name__ == "__main__":
    main()
