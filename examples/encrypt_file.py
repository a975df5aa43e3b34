"""Encrypts files of any size, with boto3 and cryptography. encrypt-file/main.go describes the file format.

    python encrypt_file.py encrypt < backup.tar > backup.tar.encrypted
    python encrypt_file.py decrypt < backup.tar.encrypted > backup.tar
"""

import os
import struct
import sys
from collections.abc import Iterator
from typing import BinaryIO

import boto3
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

PART = 64 << 10
PURPOSE = {"purpose": "file"}
kms = boto3.client("kms", endpoint_url=os.environ["AWS_ENDPOINT_URL_KMS"])


def parts(file: BinaryIO, size: int) -> Iterator[tuple[bytes, bytes]]:
    """Yields each part with its nonce: the number of the part, and 1 in the last one."""
    number, part = 0, file.read(size)
    while True:
        following = file.read(size)
        yield struct.pack(">Q3xB", number, not following), part
        if not following:
            return
        number, part = number + 1, following


def encrypt(source: BinaryIO, target: BinaryIO) -> None:
    key = kms.generate_data_key(KeyId="alias/app", KeySpec="AES_256", EncryptionContext=PURPOSE)
    target.write(struct.pack(">H", len(key["CiphertextBlob"])) + key["CiphertextBlob"])
    for nonce, part in parts(source, PART):
        target.write(AESGCM(key["Plaintext"]).encrypt(nonce, part, None))


def decrypt(source: BinaryIO, target: BinaryIO) -> None:
    (length,) = struct.unpack(">H", source.read(2))
    key = kms.decrypt(CiphertextBlob=source.read(length), EncryptionContext=PURPOSE)["Plaintext"]
    for nonce, part in parts(source, PART + 16):
        try:
            target.write(AESGCM(key).decrypt(nonce, part, None))
        except InvalidTag:
            sys.exit("the file was changed or cut off")


if __name__ == "__main__":
    {"encrypt": encrypt, "decrypt": decrypt}[sys.argv[1]](sys.stdin.buffer, sys.stdout.buffer)
