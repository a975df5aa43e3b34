"""Makes each line of the input a call of AWS KMS, all at the same time, and each outcome a line of the output."""
import base64
import functools
import json
import sys
import threading

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

METHODS = {"Encrypt": "encrypt", "Decrypt": "decrypt", "DescribeKey": "describe_key"}
BLOBS = ("Plaintext", "CiphertextBlob")
CONFIG = Config(retries={"total_max_attempts": 1}, connect_timeout=5, read_timeout=30)
making, printing = threading.Lock(), threading.Lock()


@functools.cache
def client(endpoint, ca_file, key_id, secret):
    if not (endpoint and key_id and secret):
        raise ValueError("a call needs an endpoint and credentials")  # or boto3 would look for its own
    return boto3.client("kms", "us-east-1", endpoint_url=endpoint, verify=ca_file or None,
                        aws_access_key_id=key_id, aws_secret_access_key=secret, config=CONFIG)


def ask(call):
    with making:
        kms = client(call["Endpoint"], call["CAFile"], call["AccessKeyID"], call["Secret"])
    request = {name: base64.b64decode(value) if name in BLOBS else value for name, value in call["Request"].items()}
    try:
        answer = getattr(kms, METHODS[call["Operation"]])(**request)
    except ClientError as refusal:
        error = refusal.response["Error"]
        answer = {**refusal.response, "Error": error.get("Code") or "Unnamed", "Message": error.get("Message")}
    answer["RequestID"] = answer.pop("ResponseMetadata").get("RequestId")
    return {name: base64.b64encode(value).decode() if name in BLOBS else value for name, value in answer.items()}


def serve(call):
    try:
        outcome = ask(call)
    except Exception as failure:
        outcome = {"Failure": repr(failure)}
    with printing:
        print(json.dumps({"Number": call["Number"], **outcome}, default=str), flush=True)


for line in sys.stdin:
    threading.Thread(target=serve, args=[json.loads(line)], daemon=True).start()
