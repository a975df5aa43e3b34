"""Signs a file of any size with boto3, and verifies the signature without the cluster.

    python sign_release.py sign release.tar > release.tar.sig
    python sign_release.py verify release.tar release.tar.sig release.pem

Only the digest of the file is sent to be signed. release.pem comes from 'lockstep key public-key alias/release'."""

import hashlib
import os
import sys
from pathlib import Path

import boto3
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_public_key


def digest(file: str) -> bytes:
    with open(file, "rb") as content:
        return hashlib.file_digest(content, "sha256").digest()


def sign(file: str) -> None:
    kms = boto3.client("kms", endpoint_url=os.environ["AWS_ENDPOINT_URL_KMS"])
    answer = kms.sign(KeyId="alias/release", Message=digest(file), MessageType="DIGEST", SigningAlgorithm="ECDSA_SHA_256")
    sys.stdout.buffer.write(answer["Signature"])


def verify(file: str, signature: str, public_key: str) -> None:
    key = load_pem_public_key(Path(public_key).read_bytes())
    assert isinstance(key, ec.EllipticCurvePublicKey)
    try:
        key.verify(Path(signature).read_bytes(), digest(file), ec.ECDSA(Prehashed(SHA256())))
    except InvalidSignature:
        sys.exit("the signature is not of this file and key")
    print("the signature is right")


if __name__ == "__main__":
    {"sign": sign, "verify": verify}[sys.argv[1]](*sys.argv[2:])
