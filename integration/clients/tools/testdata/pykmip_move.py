"""Fills a PyKMIP server, runs a command that moves its objects, and uses them at a node.

Usage: pykmip_move.py HOST:PORT COMMAND. The node's client is in the folder "orders-db". The command gets the address of
the PyKMIP server in $OLD, and its client in the folder "old".
"""
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from kmip.pie.objects import OpaqueObject, SecretData

AES = enums.CryptographicAlgorithm.AES
# These are the parameters of EDB's client and of libmongocrypt.
CBC = {"cryptographic_algorithm": AES, "block_cipher_mode": enums.BlockCipherMode.CBC,
       "padding_method": enums.PaddingMethod.PKCS5, "random_iv": True}
GCM = {"cryptographic_algorithm": AES, "block_cipher_mode": enums.BlockCipherMode.GCM, "tag_length": 16}


def connect(address: str, folder: str) -> ProxyKmipClient:
    host, port = address.split(":")
    return ProxyKmipClient(host, int(port), f"{folder}/cert.pem", f"{folder}/key.pem", f"{folder}/ca.pem",
                           config_file=os.devnull)


def configure(port: int) -> None:
    """Gives the server and its client one certificate, which names no host."""
    old = Path("old").absolute()
    old.mkdir()
    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=old "
                   "-keyout key.pem -out cert.pem".split(), cwd=old, check=True, capture_output=True)
    shutil.copy(old / "cert.pem", old / "ca.pem")
    Path("server.conf").write_text(f"""[server]
hostname=127.0.0.1
port={port}
certificate_path={old}/cert.pem
key_path={old}/key.pem
ca_path={old}/ca.pem
auth_suite=TLS1.2
enable_tls_client_auth=False
policy_path={old}
database_path={old}/objects.db
""")


def await_listener(port: int) -> None:
    for _ in range(1200):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.1)


def describe(client: ProxyKmipClient, uid: str) -> list[str]:
    _, attributes = client.get_attributes(uid, ["State", "Name", "Cryptographic Usage Mask"])
    return [str(a.attribute_value) for a in attributes]


def move(address: str) -> None:
    with connect(address, "old") as old, connect(sys.argv[1], "orders-db") as new:
        key, revoked = old.create(AES, 256, name="master"), old.create(AES, 128)
        old.activate(key)
        old.activate(revoked)
        old.revoke(enums.RevocationReasonCode.SUPERSEDED, revoked)
        old.register(SecretData(b"three apples", enums.SecretDataType.PASSWORD, name="pool/data"))
        for value in b"four pears", b"five plums":
            old.register(OpaqueObject(value, enums.OpaqueDataType.NONE))
        for _ in range(2):
            subprocess.run(sys.argv[2], shell=True, check=True, env={**os.environ, "OLD": address})

        assert sorted(new.locate()) == list("12345")
        for uid in "12345":
            assert new.get(uid) == old.get(uid), uid
        for uid in "123":
            assert describe(new, uid) == describe(old, uid), describe(new, uid)
        for first, second, parameters in (old, new, CBC), (new, old, CBC), (new, new, GCM):
            ciphertext, iv = first.encrypt(b"a data key", key, parameters)
            assert second.decrypt(ciphertext, key, parameters, iv) == b"a data key"


with socket.create_server(("127.0.0.1", 0)) as free:
    old_port = free.getsockname()[1]
configure(old_port)
with subprocess.Popen(["pykmip-server", "-f", "server.conf", "-l", os.path.abspath("server.log")],
                      start_new_session=True) as server:
    try:
        await_listener(old_port)
        move(f"127.0.0.1:{old_port}")
    finally:
        os.killpg(server.pid, signal.SIGKILL)
