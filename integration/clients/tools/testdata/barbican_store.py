"""Drives Barbican's KMIP store as Barbican's API does, with a file as the database.

Usage: barbican_store.py store | get | delete. Barbican finds its settings in ~/barbican.conf.
"""
import base64
import json
import sys
from pathlib import Path

from barbican.plugin.interface.secret_store import KeySpec, SecretDTO
from barbican.plugin.kmip_secret_store import CONF, KMIPSecretStore

assert CONF.kmip_plugin.host.startswith("127.0.0."), CONF.kmip_plugin.host
store, database = KMIPSecretStore(), Path("secrets.json")


def put(kind, value, spec):
    return kind, store.store_secret(SecretDTO(kind, base64.b64encode(value), spec, "application/octet-stream"))


if sys.argv[1] == "store":
    database.write_text(json.dumps([
        put("passphrase", b"three apples", KeySpec()),
        put("passphrase", b"four pears", KeySpec()),
        put("symmetric", b"0123456789abcdef", KeySpec("aes", 128)),
        ("symmetric", store.generate_symmetric_key(KeySpec("aes", 256))),
        put("opaque", b"five plums", KeySpec()),
        put("opaque", b"six figs", KeySpec()),
    ]))
for kind, metadata in json.loads(database.read_text()):
    if sys.argv[1] == "delete":
        store.delete_secret(metadata)
    else:
        print(base64.b64decode(store.get_secret(kind, metadata).secret))
