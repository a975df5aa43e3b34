"""The application of TestRotationByThePage. It runs beside a copy of examples/reencrypt.py.

A row's plaintext names its revision, so a write that the job has overwritten shows as a mismatch."""

import base64
import random
import select
import sqlite3
import sys

from reencrypt import client, context

db = sqlite3.connect("shop.db", timeout=60, isolation_level=None)


def plaintext(row_id: int, revision: int) -> str:
    return base64.b64encode(f"order {row_id}, revision {revision}".encode()).decode()


def write(rows: list[tuple[int, int]]) -> None:
    items = [{"plaintext": plaintext(*row), "encryption_context": context(row[0])} for row in rows]
    results = client.call("POST", "/v1/keys/alias%2Fapp/encrypt-batch", {"items": items})["results"]

    db.execute("BEGIN IMMEDIATE")
    db.executemany("REPLACE INTO orders VALUES (?, ?, ?, ?)",
                   [(*row, result["ciphertext"], result["key_version"]) for row, result in zip(rows, results)])
    db.execute("COMMIT")


def read(first: int, count: int) -> list[tuple[int, int, int]]:
    """Checks some rows, and returns the id, revision and key version of each."""
    rows = db.execute("SELECT * FROM orders WHERE id >= ? ORDER BY id LIMIT ?", (first, count)).fetchall()
    items = [{"ciphertext": row[2], "encryption_context": context(row[0])} for row in rows]
    results = client.call("POST", "/v1/decrypt-batch", {"items": items})["results"]
    for (row_id, revision, _, version), result in zip(rows, results):
        if result.get("plaintext") != plaintext(row_id, revision) or version not in (None, result["key_version"]):
            sys.exit(f"row {row_id}: got {result}, want revision {revision} under version {version}")
    return [(row_id, revision, version) for row_id, revision, _, version in rows]


def fill(size: int) -> None:
    db.execute("PRAGMA journal_mode = WAL")
    db.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, revision INTEGER, ciphertext TEXT, key_version INTEGER)")
    for first in range(0, size, 500):
        write([(row_id, 0) for row_id in range(first, min(first + 500, size))])
    db.execute("UPDATE orders SET key_version = NULL WHERE id % 3 = 0")  # rows from before the column existed


def serve(version: int) -> None:
    """Until its input ends, rewrites rows of the batch that the job is working on, and prints how far that is."""
    db.execute("PRAGMA synchronous = OFF")
    frontier = 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        stale = db.execute("SELECT id FROM orders WHERE id >= ? AND key_version < ? LIMIT 1", (frontier, version))
        frontier = (stale.fetchall() or [(frontier,)])[0][0]
        [(row_id, revision, _)] = read(max(0, frontier - 100) + random.randrange(100), 1)
        ahead = db.execute("SELECT id, revision + 1 FROM orders WHERE id = ?", (frontier + random.randrange(500),))
        write([(row_id, revision + 1), *ahead.fetchall()])
        print(frontier, flush=True)


def verify(size: int) -> None:
    """Prints the number of rows, and their key versions."""
    rows = [row for first in range(0, size, 500) for row in read(first, 500)]
    print(len({row[0] for row in rows}), "rows under", {row[2] for row in rows})


{"fill": fill, "serve": serve, "verify": verify}[sys.argv[1]](int(sys.argv[2]))
