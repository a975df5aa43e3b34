"""Moves the ciphertexts of a SQLite table to a new key version while the application runs.

    reencrypt.py DATABASE KEY VERSION

Adapt the SQL and context() to your table. The job exits with status 0 only if no row is left below
VERSION, and is safe to interrupt and repeat. See docs/operations/rotation.md."""

import sqlite3
import sys
import urllib.parse
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "sdk/python"))  # not needed once the client is installed
from lockstep_kms import Client, Error  # noqa: E402

# The table is orders(id INTEGER PRIMARY KEY, ciphertext TEXT, key_version INTEGER), with ciphertexts in base64.
STALE = "FROM orders WHERE ciphertext IS NOT NULL AND (key_version IS NULL OR key_version < ?)"
SELECT = f"SELECT id, CAST(ciphertext AS TEXT) {STALE} AND id > ? ORDER BY id LIMIT 500"
# Comparing the ciphertext keeps the job from overwriting a value that the application has written in the meantime.
UPDATE = "UPDATE orders SET ciphertext = ?, key_version = ? WHERE id = ? AND ciphertext = ?"

client = Client.from_env(timeout=5, retry_for=30, site="", profile="")  # The client does not support the last two.


def context(row_id: int) -> dict[str, str]:
    """Returns the encryption context that the application uses for a row."""
    return {"order": str(row_id)}


def move(db: sqlite3.Connection, key: str, version: int, rows: list[tuple[int, str]]) -> int:
    """Re-encrypts one batch, reports the rows that fail, and returns the number of updated rows."""
    items = [{"ciphertext": old, "encryption_context": context(row_id)} for row_id, old in rows]
    path = f"/v1/keys/{urllib.parse.quote(key, safe='')}/re-encrypt-batch"
    try:
        results = client.call("POST", path, {"items": items})["results"]  # call passes the column's base64 unchanged.
    except Error as error:
        sys.exit(str(error))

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
