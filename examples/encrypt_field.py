"""Encrypts one field of a record, with boto3.

The encryption context says which record the field belongs to. A ciphertext that is copied to another record fails to decrypt there."""

import os

import boto3

kms = boto3.client("kms", endpoint_url=os.environ["AWS_ENDPOINT_URL_KMS"])  # a node, or the load balancer
ann = {"table": "customers", "id": "17", "field": "iban"}
bob = {"table": "customers", "id": "18", "field": "iban"}

sealed = kms.encrypt(KeyId="alias/app", Plaintext=b"DE89 3704 0044 0532 0130 00", EncryptionContext=ann)["CiphertextBlob"]
print("record 17:", kms.decrypt(CiphertextBlob=sealed, EncryptionContext=ann)["Plaintext"].decode())
try:
    kms.decrypt(CiphertextBlob=sealed, EncryptionContext=bob)
except kms.exceptions.InvalidCiphertextException:
    print("record 18: it does not open")
