"""Moves the ciphertexts and envelopes of a SQLite table to a new key version while the application runs.

    reencrypt.py DATABASE KEY VERSION

Adapt the SQL and context() to your table. The job exits with status 0 only if no row is left below
VERSION, and is safe to interrupt and repeat. See docs/operations/rotation.md."""

import base64
import sqlite3
import sys
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parent.parent / "sdk/python"))  # not needed once the client is installed
from lockstep_kms import BatchError, Client, Error  # noqa: E402

# The table is orders(id INTEGER PRIMARY KEY, ciphertext), with bytes or base64 text. SQLite cannot decode base64, so
# version_of is a function of this program. In another database, use the expression from the manual.
STALE = "FROM orders WHERE ciphertext IS NOT NULL AND version_of(CAST(ciphertext AS BLOB)) < :version"
SELECT = f"SELECT id, ciphertext {STALE} AND id > :id ORDER BY id LIMIT 500"
# Comparing the ciphertext keeps the job from overwriting a value that the application has written in the meantime.
UPDATE = "UPDATE orders SET ciphertext = :new{} WHERE id = :id AND ciphertext = :old"

Row = tuple[int, bytes | str]

client = Client.from_env(timeout=5, retry_for=30, site="", profile="")  # The client does not support the last two.


def context(row_id: int) -> dict[str, str]:
    """Returns the encryption context that the application uses for a row. An envelope has none."""
    return {"order": str(row_id)}


def decode(stored: bytes | str | None) -> bytes:
    """A ciphertext begins with the byte 1, and an envelope with 0. Anything else is base64 or damaged."""
    if isinstance(stored, bytes) and stored[:1] in (b"\0", b"\1"):
        return stored
    try:
        text = stored.encode() if isinstance(stored, str) else stored or b""
        return base64.b64decode(b"".join(text.split()), validate=True)  # Skipping a character would shift the header.
    except (AttributeError, ValueError):
        return b""


def encode_like(old: bytes | str, new: bytes) -> bytes | str:
    if decode(old) == old:
        return new
    return base64.b64encode(new).decode() if isinstance(old, str) else base64.b64encode(new)


def is_envelope(stored: bytes | str | None) -> bool:
    return decode(stored).startswith(b"\0")


def version_of(stored: bytes | str | None) -> int:
    """Returns 0 for a row without a header, so that the job tries it and reports any error."""
    header = decode(stored)[4 if is_envelope(stored) else 0:][:22]
    return int.from_bytes(header[18:], "big") if len(header) == 22 and header[:2] in (b"\1\1", b"\1\2") else 0


def results_of(batch: Callable[[], list[Any]]) -> list[Any]:
    try:
        return batch()
    except BatchError as error:
        return error.results
    except Error as error:
        sys.exit(str(error))


def re_encrypt(key: str, rows: list[Row]) -> list[tuple[Row, bytes | Error]]:
    plain = [row for row in rows if not is_envelope(row[1])]
    results = results_of(lambda: client.re_encrypt_batch(key, [(decode(old), context(i)) for i, old in plain]))
    moved = [(row, new if isinstance(new, Error) else new.ciphertext) for row, new in zip(plain, results)]

    if envelopes := [row for row in rows if is_envelope(row[1])]:
        from lockstep_kms.envelope import Envelope  # Only this needs the package cryptography.
        results = results_of(lambda: Envelope(client, key).re_encrypt_batch(decode(old) for _, old in envelopes))
        moved += zip(envelopes, results)
    return moved


def move(db: sqlite3.Connection, key: str, version: int, rows: list[Row]) -> int:
    """Re-encrypts one batch, reports the rows that fail, and returns the number of updated rows."""
    updates = []
    for (row_id, old), new in re_encrypt(key, rows):
        if isinstance(new, Error):
            print(f"row {row_id}: {new.code}: {new.message}", file=sys.stderr)
        elif not is_envelope(old) and version_of(old) and decode(old)[2:18] != new[2:18]:
            print(f"row {row_id}: incorrect_key: The row was not encrypted with {key}.", file=sys.stderr)
        elif version_of(new) < version:
            sys.exit(f"{key} encrypts with version {version_of(new)}, not {version}. Rotate it first.")
        else:
            updates.append({"new": encode_like(old, new), "version": version_of(new), "id": row_id, "old": old})

    has_column = db.execute("SELECT 1 FROM pragma_table_info('orders') WHERE name = 'key_version'").fetchall()
    with db:
        return db.executemany(UPDATE.format(", key_version = :version" if has_column else ""), updates).rowcount


def main() -> None:
    if len(sys.argv) != 4 or not sys.argv[3].isdigit():
        sys.exit("usage: reencrypt.py DATABASE KEY VERSION")
    db = sqlite3.connect(f"file:{urllib.parse.quote(sys.argv[1])}?mode=rw", uri=True, timeout=60)  # It must exist.
    db.text_factory = lambda raw: raw.decode(errors="replace")  # A damaged row must fail alone.
    db.create_function("version_of", 1, version_of)
    key = sys.argv[2]
    version = int(sys.argv[3])

    moved = 0
    last_id = float("-inf")
    while rows := db.execute(SELECT, {"version": version, "id": last_id}).fetchall():
        moved += move(db, key, version, rows)
        last_id = rows[-1][0]

    # Counting again also finds rows that a slow writer has left under an old version.
    (left,) = db.execute(f"SELECT count(*) {STALE}", {"version": version}).fetchone()
    print(f"{moved} rows moved, {left} left below version {version}")
    sys.exit(1 if left else 0)


if __name__ == "__main__":
    main()
