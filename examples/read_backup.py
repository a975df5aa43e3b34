"""Reads a backup without Lockstep. Give it a threshold of the backup's key shares on standard input.

    python3 read_backup.py lockstep.backup list < shares.txt
    python3 read_backup.py lockstep.backup decrypt data.key --context app=shop < shares.txt
    python3 read_backup.py lockstep.backup secret kv/shop/db < shares.txt
    python3 read_backup.py lockstep.backup key alias/signer < shares.txt
    python3 read_backup.py lockstep.backup kmip orders-master-key < shares.txt
    python3 read_backup.py lockstep.backup file dump.age --out dump < shares.txt

server/backup/archive/FORMAT.md specifies the format, including the field numbers that are used here.
"""

import argparse
import base64
import getpass
import hashlib
import hmac
import os
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import uuid
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any
from urllib.parse import unquote_to_bytes

try:
    import cbor2
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF
except ImportError as missing:
    sys.exit(f"read_backup: {missing}; install python3-cbor2 and python3-cryptography")

NEWEST_LEVEL = 10
SEAL_CONFIG, KEY, MATERIAL, ALIAS, SECRET, SECRET_VALUE, KMIP_OBJECT = 1, 6, 7, 8, 21, 22, 29
Fields = dict[int, Any]
Row = tuple[str, str, str, str, str]

# 'list' names every other kind of record as omitted, also one that this program has never heard of.
PRINTED = {MATERIAL, ALIAS, SECRET_VALUE}
BOOKKEEPING = {SEAL_CONFIG, 2, 12, 16, 17, 19, 20, 30}
OMITTED = {
    KEY: "descriptions, tags and settings of keys", SECRET: "metadata of secrets",
    KMIP_OBJECT: "attributes of KMIP objects other than names", 3: "accounts", 4: "users, groups and roles",
    5: "access keys", 9: "key policies", 10: "grants", 11: "settings", 13: "managed policies", 14: "identity providers",
    15: "signing keys of audit logs", 18: "parts of an uploaded backup", 23: "mounts", 24: "auth mounts",
    25: "revoked sessions", 26: "external key stores and their credentials", 27: "AppRole secret IDs",
    28: "stored tokens", 31: "changes that a rejoin left open", 32: "suspensions", 33: "approvers",
    34: "approval requests",
}
KMIP_TYPES = {2: "SymmetricKey", 7: "SecretData", 8: "OpaqueObject"}

MAX_AGE_HEADER = 2 << 20
# age accepts a file key only from a plugin (c2sp.org/age-plugin). This one takes it from the environment, so that the
# key is neither in a file nor in the list of processes.
AGE_PLUGIN = r"""#!/bin/sh
printf '%s\n' '-> file-key 0' "$FILE_KEY" '-> done' ''
while read -r _; do :; done
"""


class Refusal(Exception):
    """Says in one line why there is no result."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Refusal(problem)


def prefixed(size: int, *parts: bytes) -> bytes:
    return b"".join(len(part).to_bytes(size, "big") + part for part in parts)


def has_mac(key: bytes, label: bytes, message: bytes, mac: bytes) -> bool:
    return hmac.compare_digest(hmac.digest(key, label + b"\0" + message, "sha256"), mac)


def aead_open(key: bytes, label: bytes, info: bytes, aad: bytes, body: bytes) -> bytes:
    derived = HKDF(SHA256(), 64, body[:32], label + b"\0" + info).derive(key)
    if not hmac.compare_digest(derived[32:], body[32:64]):
        raise InvalidTag
    return AESGCM(derived[:32]).decrypt(body[64:76], body[76:], aad)


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def saved_text(raw: bytes) -> str:
    """Returns the ASCII text of a file in UTF-8 or UTF-16, without byte order marks."""
    return re.sub(rb"\xef\xbb\xbf|\xff\xfe|\xfe\xff|\0", b"", raw).decode("ascii", "replace")


def decode_share(text: str, name: str) -> bytes:
    values = ["qpzry9x8gf2tvdw0s3jn54khce6mua7l".find(c) for c in text[9:]]
    check = 1
    for value in [c >> 5 for c in b"lockstep"] + [0] + [c & 31 for c in b"lockstep"] + values:
        top, check = check >> 25, (check & 0x1FFFFFF) << 5 ^ value
        for i, generator in enumerate((0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)):
            check ^= generator * (top >> i & 1)
    require(len(values) == 90 and -1 not in values and check == 0x2BC830A3, f"{name} is mistyped or incomplete")
    return int("".join(f"{value:05b}" for value in values)[:416], 2).to_bytes(52, "big")


def multiply(a: int, b: int) -> int:
    """Multiplies in GF(2^8)."""
    product = 0
    for i in range(8):
        product ^= a * (b >> i & 1)
        a = a << 1 ^ 0x11B * (a >> 7)
    return product


def compact(text: str) -> str:
    """Removes the line breaks, hyphens and quotation marks of a copied share."""
    return re.sub(r"[^a-z0-9]", "", text.lower())


def ask_for_share(label: str) -> str:
    """Reads one share, which may have several lines."""
    share = compact(getpass.getpass(f"{label} (not shown): "))
    while len(share) < 99:
        share += compact(getpass.getpass(f"The remaining {99 - len(share)} characters (not shown): "))
    return share


def unseal_key(config: Fields) -> bytes:
    """Reads the shares, checks each one, and combines them."""
    if sys.stdin.isatty():
        text = " ".join(ask_for_share(f"Share {i + 1} of {config[4]}") for i in range(config[4]))
    else:
        text = saved_text(sys.stdin.buffer.read())
    points = {}
    for i, word in enumerate(re.findall(r"lockstep1(?:(?!lockstep1)[a-z0-9]){0,90}", compact(text)), 1):
        name = f"share {i} of the input"
        share = decode_share(word, name)
        require(share[9:17] == config[3], f"{name} is from another cluster, or from before or after a rekey")
        macs = dict(enumerate(config[7], 1))
        require(has_mac(config[6], b"lockstep/seal/share-mac/1", share, macs.get(share[19], b"")), f"{name} is wrong")
        points[share[19]] = share[20:]
    require(len(points) >= config[4], f"the backup needs {config[4]} different shares, and the input has {len(points)}")
    key = bytes(32)
    for x, y in points.items():
        basis = 1
        for other in points.keys() - {x}:
            basis = multiply(basis, next(q for q in range(256) if multiply(q, x ^ other) == other))
        key = bytes(k ^ multiply(byte, basis) for k, byte in zip(key, y))
    return key


def split_file(data: bytes) -> tuple[bytes, bytes, bytes]:
    """Checks a backup as far as that is possible without keys, and returns its snapshot, manifest and MAC."""
    require(data.startswith(b"LOCKSTEP-BACKUP"), "this is not a backup; data directories and release 1 are unsupported")
    require(len(data) > 56, "the backup is truncated")
    require(data[15] == 1, "the backup is damaged, or has a later format than this program")
    crc, length = struct.unpack(">II", data[-8:])
    require(length <= 4096 and crc32c(data[-40 - length:-8]) == crc, "the backup is truncated or damaged")
    snapshot, manifest, mac = data[16:-40 - length], data[-40 - length:-40], data[-40:-8]
    fields = cbor2.loads(manifest)
    require(hashlib.sha256(snapshot).digest() == fields[16], "the backup is damaged")
    require(mac != bytes(32), "wrapped backups are unsupported; save one with the command of release 4 or later")
    require(fields[5] <= NEWEST_LEVEL, f"the backup has level {fields[5]}; use the reader of that release")
    return snapshot, manifest, mac


def live_records(snapshot: bytes) -> Iterator[tuple[tuple[int, bytes], tuple[int, bytes]]]:
    at = 16
    while at < len(snapshot):
        section, _, length = struct.unpack_from(">BII", snapshot, at)
        if section == 2:
            payload = snapshot[at + 9:at + 9 + length]  # The two added bytes make one CBOR array of its records.
            for kind, record_id, revision, _, deleted, _, body, _ in cbor2.loads(b"\x9f" + payload + b"\xff"):
                if not deleted:
                    yield (kind, record_id), (revision, body)
        at += 9 + length + 32


def compact_key(plain: bytes) -> Fields:
    """Returns the fields that this program needs of a key record in the compact form."""
    texts, at = [], 58
    for _ in range(4):
        require(plain[at] < 128, "names of regions with more than 127 bytes are unsupported")
        texts.append(plain[at + 1:at + 1 + plain[at]].decode())
        at += 1 + plain[at]
    return {1: {1: texts[0], 2: texts[1]}, 2: str(uuid.UUID(bytes=plain[2:18])), 4: texts[3] or "SYMMETRIC_DEFAULT",
            10: [{1: 1, 2: plain[18:50].hex()}]}


class Backup:
    """An authenticated backup, whose records are decrypted on demand."""

    def __init__(self, data: bytes) -> None:
        snapshot, manifest, mac = split_file(data)
        self.records = dict(live_records(snapshot))
        config = cbor2.loads(self.records[SEAL_CONFIG, b"seal"][1])
        self.cluster: bytes = config[2]
        root = aead_open(unseal_key(config), b"lockstep/seal/root/1", self.cluster + config[3], b"", config[8])
        label = b"lockstep/seal/backup/1"
        require(has_mac(HKDF(SHA256(), 32, None, label).derive(root), label, manifest, mac), "the backup was altered")
        self.index_key = aead_open(root, b"lockstep/seal/index/1", self.cluster, b"", config[10])
        keyring = aead_open(root, b"lockstep/seal/keyring/1", self.cluster, b"", config[9])
        self.keyring = {term: key for term, key in struct.iter_unpack("4s32s", keyring[5:])}

    def get(self, kind: int, record_id: bytes) -> Fields:
        revision, body = self.records[kind, record_id]
        aad = b"\1" + self.cluster + bytes([kind]) + prefixed(4, record_id) + revision.to_bytes(8, "big")
        plain = aead_open(self.keyring[body[1:5]], b"lockstep/record/1", body[:5], aad, body[5:])
        return compact_key(plain) if kind == KEY and plain[0] == 2 else dict(cbor2.loads(plain))

    def all(self, kind: int) -> Iterator[Fields]:
        return (self.get(*ref) for ref in self.records if ref[0] == kind)

    def materials(self, key: Fields) -> list[Fields]:
        """Returns a key's entries for the material that the backup has."""
        entries = key.get(10, []) + key.get(30, []) + ([key[18]] if 18 in key else [])
        return [entry for entry in entries if (MATERIAL, bytes.fromhex(entry[2])) in self.records]

    def decrypt(self, ciphertext: bytes, context: dict[bytes, bytes]) -> bytes:
        require(ciphertext[:2] != b"\1\2", "ciphertexts of external key stores are unsupported")
        require(ciphertext[:2] == b"\1\1" and len(ciphertext) >= 114, "this is not a complete symmetric ciphertext; "
                "those of RSA keys, of XKS and of Vault itself are unsupported, and 'file' reads age files")
        header, key_id = ciphertext[:22], uuid.UUID(bytes=ciphertext[2:18])
        aad = header + len(context).to_bytes(2, "big") + b"".join(prefixed(2, *p) for p in sorted(context.items()))
        materials = [material[3] for material in self.all(MATERIAL) if material[1] == key_id.bytes]
        require(materials, f"the backup has no material of key {key_id}")
        for material in materials:
            try:
                return aead_open(material, b"lockstep/ciphertext/v1", header[2:], aad, ciphertext[22:])
            except InvalidTag:
                pass
        raise Refusal("the encryption context is wrong, the ciphertext is damaged, or the backup lacks its key version")


def in_scope(backup: Backup, kind: int, args: argparse.Namespace) -> list[Fields]:
    return [r for r in backup.all(kind) if args.account in (None, r[1][1]) and args.region in (None, r[1][2])]


def only(found: list[Fields], what: str) -> Fields:
    require(found, f"the backup has no {what}; 'list' shows what this program can read")
    require(len(found) == 1, f"there is more than one {what}; add --account or --region, which 'list' shows")
    return found[0]


def kmip_objects(backup: Backup, args: argparse.Namespace) -> list[Fields]:
    return [o for o in backup.all(KMIP_OBJECT) if args.account in (None, o[1])]  # They belong to no region.


def kmip_name(kmip: Fields) -> str:
    return str(kmip.get(10, {}).get(1, ""))


def kmip_row(kmip: Fields) -> Row:
    """Quotes the texts that a client chose, which can contain any character."""
    texts = [f" {label} {text!r}" for label, text in (("name", kmip_name(kmip)), ("imported", kmip.get(18))) if text]
    kind = KMIP_TYPES.get(kmip[4], f"type {kmip[4]}")
    return "kmip", kmip[1], kmip[2], kmip[3], kind + "".join(texts) + " destroyed" * (15 in kmip)


def omissions(backup: Backup, keys: list[Fields]) -> Iterator[Row]:
    """Names what no command prints: first for each of the keys, and then by kind for the whole backup."""
    for key in keys:
        place = "omitted", key[1][1], key[1][2], key[2]
        materials = backup.materials(key)
        if 33 in key:
            yield *place, "the key is in an external key store, so nothing that it encrypted can be read"
        elif not materials:
            yield *place, "the backup has no material of this key"
        for entry in materials:
            if 9 in entry and 4 in backup.get(MATERIAL, bytes.fromhex(entry[2])):
                yield *place, f"the HMAC key that version {entry[1]} had in Vault"
    counts = Counter(kind for kind, _ in backup.records)
    for kind in counts.keys() - PRINTED - BOOKKEEPING:
        yield "omitted", "-", "-", OMITTED.get(kind, f"unknown records of kind {kind}"), f"records {counts[kind]}"


def list_names(backup: Backup, args: argparse.Namespace) -> bytes:
    keys = in_scope(backup, KEY, args)
    rows = [("alias", a[1][1], a[1][2], a[2], a[3]) for a in in_scope(backup, ALIAS, args)]
    rows += [("key", k[1][1], k[1][2], k[2], f"{k[4]} version {m[1]} material {m[2]}")
             for k in keys for m in backup.materials(k)]
    rows += [kmip_row(o) for o in kmip_objects(backup, args)]
    rows += [("secret", s[1][1], s[1][2], s[2], f"version {v[1]}" + " deleted" * (4 in v))
             for s in in_scope(backup, SECRET, args) for v in s.get(5, []) if not v.get(5)]
    rows = sorted(rows, key=lambda row: row[:4]) + sorted(omissions(backup, keys), key=lambda row: row[:4])
    return "".join("\t".join(row) + "\n" for row in rows).encode()


def decrypt_file(backup: Backup, args: argparse.Namespace) -> bytes:
    pairs = [os.fsencode(pair).partition(b"=") for pair in args.context]
    context = {name: value for name, equals, value in pairs if equals}
    require(len(context) == len(pairs), "--context takes NAME=VALUE, and each name only once")
    ciphertext = Path(args.file).read_bytes()
    if not ciphertext.startswith(b"\1"):
        try:
            ciphertext = base64.b64decode(re.sub(r"vault:v\d+:|\s", "", saved_text(ciphertext)), validate=True)
        except ValueError:
            pass  # Backup.decrypt refuses it.
    return backup.decrypt(ciphertext, context)


def read_secret(backup: Backup, args: argparse.Namespace) -> bytes:
    secret = only([s for s in in_scope(backup, SECRET, args) if s[2] == args.name], f"secret {args.name!r}")
    versions = [v for v in secret.get(5, []) if args.version in (None, v[1])]
    require(versions, "the secret has no such version")
    version, number = versions[-1], b"%d" % versions[-1][1]
    require(not version.get(5), f"version {version[1]} was destroyed")
    require(args.version or 4 not in version, f"the newest version is deleted; --version {version[1]} reads it anyway")
    account, region, name = secret[1][1].encode(), secret[1][2].encode(), secret[2].encode()
    record_id = hmac.digest(backup.index_key, prefixed(4, b"secret value", account, region, name, number), "sha256")
    return backup.decrypt(backup.get(SECRET_VALUE, record_id)[2], {b"kv:name": name, b"kv:version": number})


def read_key(backup: Backup, args: argparse.Namespace) -> bytes:
    aliases = [(a[1], a[3]) for a in in_scope(backup, ALIAS, args) if a[2] == args.name]
    keys = [k for k in in_scope(backup, KEY, args) if k[2] == args.name or (k[1], k[2]) in aliases]
    key = only(keys, f"key {args.name!r}")
    require(33 not in key, "keys in external key stores are unsupported")
    found = [m for m in backup.materials(key) if args.version in (None, m[1]) and args.material in (None, m[2])]
    require(found, "the backup has no such material of this key")
    require(len(found) == 1, "the key has several versions; add --version or --material, which 'list' shows")
    material: bytes = backup.get(MATERIAL, bytes.fromhex(found[0][2]))[3]
    if not key[4].startswith(("RSA_", "ECC_")):
        return material.hex().encode() + b"\n"
    lines = re.findall(b".{1,64}", base64.b64encode(material))
    return b"\n".join([b"-----BEGIN PRIVATE KEY-----", *lines, b"-----END PRIVATE KEY-----\n"])


def read_kmip(backup: Backup, args: argparse.Namespace) -> bytes:
    require(args.name, "the ID or name is empty")
    objects = [o for o in kmip_objects(backup, args) if args.scope in (None, o[2])]
    found = [o for o in objects if o[3] == args.name]
    if not found:  # Only the ID is unique. A destroyed object has given up its name.
        found = [o for o in objects if o.get(18) == args.name or (kmip_name(o) == args.name and 15 not in o)]
    require(found, f"the backup has no KMIP object {args.name!r}; 'list' shows the IDs, also of destroyed objects")
    require(len(found) == 1, f"there is more than one KMIP object {args.name!r}; "
            "give its ID, or add --scope or --account, which 'list' shows")
    value: bytes = found[0].get(7, b"")
    return value.hex().encode() + b"\n"


def age_header(start: bytes) -> tuple[int, bytes]:
    """Returns the offset at which age must begin to read a file, and the unauthenticated stanzas of its header."""
    armor = re.match(rb"(?:\xef\xbb\xbf)?\s*(-----BEGIN AGE ENCRYPTED FILE-----)([A-Za-z0-9+/\s]*)", start)
    if armor:
        text = b"".join(armor[2].split())
        start = base64.b64decode(text[:len(text) // 4 * 4])
    require(start.startswith(b"age-encryption.org/v1\n"), "this is not an age file, or a text conversion damaged it; "
            "'decrypt' reads the output of 'lockstep encrypt'")
    header, end, _ = start.partition(b"\n--- ")
    require(end, "the file's header is truncated or damaged")
    return armor.start(1) if armor else 0, header + b"\n"


def unwrap_stanza(backup: Backup, line: bytes, body: bytes) -> bytes:
    words = line.split(b" ")
    require(words[0] == b"v1", "the file is damaged, or has a later format than this program")
    text = body.replace(b"\n", b"")
    require(len(words) in (2, 3) and len(line) < 1 << 16 and len(text) % 4 != 1, "the file's header is damaged")
    pairs = [pair.replace(b"+", b" ").partition(b"=") for query in words[2:] for pair in query.split(b"&")]
    context = {unquote_to_bytes(name): unquote_to_bytes(value) for name, _, value in pairs}
    context[b"lockstep:purpose"] = b"file"
    key = backup.decrypt(base64.b64decode(text + b"=" * (-len(text) % 4)), context)
    require(len(key) == 16, "the file's header is damaged")
    return key


def file_key(backup: Backup, header: bytes) -> bytes:
    """Returns the key of the first Lockstep stanza that opens."""
    stanzas = re.findall(rb"^-> lockstep (.*)\n((?:[A-Za-z0-9+/]*\n)*)", header, re.MULTILINE)
    require(stanzas, "the file is not encrypted under a Lockstep key; decrypt it with age")
    require(len(stanzas) <= 16, "the file's header names more than 16 Lockstep keys")
    problems = []
    for line, body in stanzas:
        try:
            return unwrap_stanza(backup, line, body)
        except Refusal as problem:
            problems.append(problem)
    raise problems[0]


def run_age(key: bytes, source: IO[bytes], target: IO[bytes]) -> None:
    """Has age authenticate and decrypt the whole file, including its header."""
    age = shutil.which("age")
    if age is None or os.name != "posix":
        raise Refusal("'file' needs the program age (age-encryption.org) on Linux, macOS or another Unix")
    with tempfile.TemporaryDirectory() as folder:
        plugin = Path(folder, "age-plugin-backup")
        plugin.write_text(AGE_PLUGIN)
        plugin.chmod(0o700)
        require(os.access(plugin, os.X_OK), "programs cannot run in the temporary directory; set TMPDIR to another one")
        environment = {"PATH": folder + os.pathsep + os.environ.get("PATH", os.defpath),
                       "FILE_KEY": base64.b64encode(key).decode().rstrip("=")}
        done = subprocess.run([age, "--decrypt", "-j", "backup"], stdin=source, stdout=target, stderr=subprocess.PIPE,
                              env=environment)
    reason = done.stderr.decode(errors="replace").partition("\n")[0][:200]
    require(done.returncode == 0, f"the file is truncated or altered, or age failed for another reason: {reason!r}")


def recover_file(backup: Backup, args: argparse.Namespace) -> bytes:
    """Gives the output its name only when it is whole, because age notices a truncation only at the end."""
    out = Path(args.out)
    require(not os.path.lexists(out), f"{args.out!r} exists; choose another --out")
    with open(args.file, "rb") as source:
        require(source.seekable(), "the encrypted file must not be a pipe")
        offset, header = age_header(source.read(MAX_AGE_HEADER))
        key = file_key(backup, header)
        os.lseek(source.fileno(), offset, os.SEEK_SET)
        descriptor, partial = tempfile.mkstemp(prefix="read_backup-", suffix=".partial", dir=out.parent)
        try:
            with open(descriptor, "wb") as target:
                run_age(key, source, target)
                os.fsync(descriptor)
            require(not os.path.lexists(out), f"{args.out!r} exists; choose another --out")
            os.rename(partial, out)
        finally:
            Path(partial).unlink(missing_ok=True)
    return b""


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("backup")
    commands = parser.add_subparsers(dest="command", required=True)
    listing = commands.add_parser("list", help="list the aliases, keys, KMIP objects, secrets and what is omitted")
    decrypt = commands.add_parser("decrypt", help="decrypt a symmetric ciphertext")
    decrypt.add_argument("file", help="the ciphertext, in base64 or binary")
    decrypt.add_argument("--context", action="append", default=[], metavar="NAME=VALUE", help="repeatable")
    secret = commands.add_parser("secret", help="print a secret's value")
    key = commands.add_parser("key", help="print the material of a key, given its ID or alias/NAME")
    key.add_argument("--material", metavar="ID", help="needed if a merge left two materials with one version")
    kmip = commands.add_parser("kmip", help="print the value of a KMIP object in hex")
    kmip.add_argument("name", help="its ID, its imported ID or, unless it was destroyed, its name")
    kmip.add_argument("--scope")
    kmip.add_argument("--account", metavar="ID")
    file = commands.add_parser("file", help="decrypt a file of 'lockstep file encrypt', using the program age")
    file.add_argument("file", help="the encrypted file, binary or armored")
    file.add_argument("--out", required=True, help="a new file, which appears only if the whole input is authentic")
    for command in secret, key:
        command.add_argument("name")
        command.add_argument("--version", type=int)
    for command in listing, secret, key:
        command.add_argument("--account", metavar="ID")
        command.add_argument("--region")
    return parser.parse_args()


def main() -> None:
    args = arguments()
    command = {"list": list_names, "decrypt": decrypt_file, "secret": read_secret, "key": read_key,
               "kmip": read_kmip, "file": recover_file}[args.command]
    try:
        result = command(Backup(Path(args.backup).read_bytes()), args)
        with open(sys.stdout.fileno(), "wb", closefd=False) as output:
            output.write(result)
    except (Refusal, OSError) as problem:
        sys.exit(f"read_backup: {problem}")
    except (KeyboardInterrupt, EOFError):
        sys.exit("read_backup: interrupted")
    except Exception as problem:  # Its text could quote a key.
        sys.exit(f"read_backup: the backup's content cannot be read ({type(problem).__name__})")


if __name__ == "__main__":
    main()
