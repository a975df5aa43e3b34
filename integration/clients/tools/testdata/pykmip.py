"""Uses the KMIP door through PyKMIP, in every version. The client's files are in the folder "client".

Usage: pykmip.py HOST:PORT HOST:PORT. What is changed at the first node is read at the second.
"""
import os
import sys

from kmip.core import enums
from kmip.core.factories.attributes import AttributeFactory
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from kmip.pie.objects import SecretData, SymmetricKey

AES = enums.CryptographicAlgorithm.AES
attribute = AttributeFactory().create_attribute


def connect(address, minor, tls):
    host, port = address.split(":")
    return ProxyKmipClient(
        hostname=host, port=int(port), cert="client/cert.pem", key="client/key.pem", ca="client/ca.pem",
        ssl_version=tls, config_file=os.devnull, kmip_version=enums.KMIPVersion[f"KMIP_1_{minor}"])


def refused(reason, function, *args):
    try:
        function(*args)
    except KmipOperationFailure as failure:
        assert failure.reason == enums.ResultReason[reason], failure
    else:
        sys.exit(f"{function.__name__} succeeded")


def locate(client, name):
    return client.locate(attributes=[attribute(enums.AttributeType.NAME, name)])


def as_truenas(first, second):
    uid = first.register(SecretData(b"three apples", enums.SecretDataType.PASSWORD, name="pool/data"))
    first.activate(uid)
    assert second.get(uid).value == b"three apples"
    refused("PERMISSION_DENIED", first.destroy, uid)
    first.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, uid)
    first.destroy(uid)
    refused("ITEM_NOT_FOUND", first.get, uid)


def with_keys(first, second, name):
    assert locate(second, name) == []
    uid = first.create(AES, 256, name=name, operation_policy_name="default")
    assert locate(second, name) == [uid]
    key = second.get(uid).value
    assert len(key) == 32
    names = second.get_attribute_list(uid)
    if second.kmip_version == enums.KMIPVersion.KMIP_1_0:
        names.remove("Digest")  # PyKMIP insists on a field that a digest has only since 1.1.
    attributes = {a.attribute_name.value: a.attribute_value for a in second.get_attributes(uid, names)[1]}
    assert attributes["State"].value == enums.State.PRE_ACTIVE
    assert sorted(attributes) == names
    first.modify_attribute(uid, attribute=attribute(enums.AttributeType.NAME, name + "-renamed"))
    successor = first.rekey(uid)
    assert locate(first, name + "-renamed") == [successor]
    assert second.get(successor).value != key
    assert second.get(first.register(SymmetricKey(AES, 256, key))).value == key
    refused("OPERATION_NOT_SUPPORTED", first.create_key_pair, enums.CryptographicAlgorithm.RSA, 2048)


for minor in range(5):
    with connect(sys.argv[1], minor, "PROTOCOL_TLSv1_2") as one, connect(sys.argv[2], minor, "PROTOCOL_TLS") as other:
        answer = one.proxy.query(query_functions=list(enums.QueryFunction)[:4])
        assert enums.Operation.REKEY in answer.operations, answer.operations
        as_truenas(one, other)
        with_keys(one, other, f"key-{minor}")
