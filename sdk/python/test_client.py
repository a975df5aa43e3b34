"""'go test ./integration/sdk' runs these tests against a node, with a pod's variables."""

import multiprocessing
import os
import pickle
import socket
import tempfile
import threading
import time
import traceback
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest import mock

from lockstep_kms import BatchError, Client, Error
from lockstep_kms.envelope import Envelope

client = Client.from_env()
ROW = {"row": "17"}


def round_trip(number):
    text = str(number).encode()
    return client.decrypt(client.encrypt("alias/app", text).ciphertext) == text


class Case(unittest.TestCase):
    def fails(self, code, function, *args, **kwargs):
        with self.assertRaises(Error) as raised:
            function(*args, **kwargs)
        self.assertEqual(raised.exception.code, code, raised.exception)
        return raised.exception


class Methods(Case):
    def test_encryption(self):
        encrypted = client.encrypt("alias/app", b"\0\xff", ROW)
        self.assertEqual(encrypted.key_version, 1)
        self.assertEqual(client.decrypt(encrypted.ciphertext, ROW, key=encrypted.key_id), b"\0\xff")

        error = pickle.loads(pickle.dumps(self.fails("invalid_ciphertext", client.decrypt, encrypted.ciphertext)))
        self.assertEqual(error.status, 400)
        self.assertIn(error.request_id, str(error))
        self.assertRaises(TypeError, client.encrypt, "alias/app", "text")
        self.assertRaises(TypeError, client.encrypt, "alias/app", b"a", {"row": None})

    def test_re_encryption_keeps_the_context(self):
        key = client.generate_data_key("alias/app", ROW)
        self.assertEqual(len(key.plaintext), 32)

        moved = client.re_encrypt("alias/app", key.ciphertext, ROW)
        self.assertEqual(client.decrypt(moved.ciphertext, ROW), key.plaintext)
        moved = client.re_encrypt("alias/app", key.ciphertext, ROW, new_context={})
        self.assertEqual(client.decrypt(moved.ciphertext), key.plaintext)

    def test_batches_are_split_by_count_and_size(self):
        self.assertEqual(len(client.generate_data_key_batch("alias/app", [None] * 1001, size=16)), 1001)
        self.assertEqual(client.decrypt_batch([]), [])

        items = [(os.urandom(4096), {"row": str(row)}) for row in range(300)]
        contexts = [context for _, context in items]
        encrypted = client.encrypt_batch("alias/app", items)
        moved = client.re_encrypt_batch("alias/app", zip((e.ciphertext for e in encrypted), contexts))
        self.assertEqual(client.decrypt_batch(zip((e.ciphertext for e in moved), contexts)), [p for p, _ in items])

    def test_failed_item_fails_the_batch(self):
        good = client.encrypt("alias/app", b"hidden").ciphertext
        error = self.fails("invalid_ciphertext", client.decrypt_batch, [(good, None), (good, ROW)])
        self.assertIsInstance(error, BatchError)
        self.assertEqual([error.results[0], error.results[1].code], [b"hidden", "invalid_ciphertext"])
        self.assertNotIn("hidden", repr(error))

    def test_signatures(self):
        signature = client.sign("alias/sign", b"text", "ECDSA_SHA_256", signature_format="raw")
        self.assertEqual(len(signature), 64)
        self.assertTrue(client.verify("alias/sign", b"text", signature, "ECDSA_SHA_256", signature_format="raw"))
        self.fails("invalid_signature", client.verify, "alias/sign", b"other", signature, "ECDSA_SHA_256",
                   signature_format="raw")
        self.assertEqual(client.get_public_key("alias/sign").jwk["crv"], "P-256")

    def test_numbers_keep_their_digits(self):
        value = b'{"id": 1098765432109876543, "rate": [0.1234567890123456789012, 1E+400], "plain": 0.5}'
        client.put_secret("kv/python/numbers", value)
        fields = client.get_secret("kv/python/numbers").fields
        self.assertIs(type(fields["plain"]), float)
        client.put_secret("kv/python/numbers", fields)
        self.assertEqual(client.get_secret("kv/python/numbers").value, value)

    def test_secrets(self):
        name = "kv/python/a+b@c"
        self.assertEqual(client.put_secret(name, {"password": "häßlich"}, cas=0), 1)
        self.fails("invalid_state", client.put_secret, name, {}, cas=0)
        self.assertEqual([client.put_secret(name, b'{"a":1}', idempotency_key=name) for _ in range(2)], [2, 2])

        self.assertEqual(client.get_secret(name).value, b'{"a":1}')
        first = client.get_secret(name, version=1)
        self.assertEqual(first.fields, {"password": "häßlich"})
        self.assertNotIn("password", repr(first))
        first.fields["password"] = "changed"
        self.assertEqual(first.fields, {"password": "changed"})
        self.assertRaises(ValueError, client.get_secret, "..")

    def test_oversized_write_is_refused(self):
        self.fails("too_large", client.put_secret, "kv/python/large", {"a": "a" * (20 << 20)})

    def test_response_that_is_not_json(self):
        self.assertIn(b"lockstep_", client.call("GET", "/metrics"))


class Concurrency(Case):
    def test_threads(self):
        with ThreadPoolExecutor(16) as threads:
            self.assertTrue(all(threads.map(round_trip, range(300))))

    def test_fork(self):
        self.assertTrue(round_trip(0))
        client._credentials._session.expires_at = 0
        with client._credentials._login_lock:  # as if another thread were logging in
            children = multiprocessing.get_context("fork").Pool(2)
        with children:
            self.assertTrue(all(children.map_async(round_trip, range(50)).get(30)))

        connection = client._cluster.nodes[0].idle[-1][0]
        self.assertTrue(round_trip(1))
        self.assertIs(client._cluster.nodes[0].idle[-1][0], connection, "a child has used the parent's connection")

    def test_forked_workers_choose_their_own_order(self):
        spread = Client([f"http://127.0.0.1:{port}" for port in range(1, 21)], session_token="t", spread="all")
        parents = spread._cluster._order[:]
        if (pid := os.fork()) == 0:
            try:
                spread.call("GET", "no path")
            finally:
                os._exit(spread._cluster._order == parents)
        self.assertEqual(os.waitpid(pid, 0)[1], 0)

    def test_write_after_the_node_closed_the_connection(self):
        closed = threading.Event()

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
                self.connection.shutdown(socket.SHUT_RDWR)
                closed.set()

        with HTTPServer(("127.0.0.1", 0), Handler) as node:
            threading.Thread(target=node.handle_request).start()
            mocked = Client(f"http://127.0.0.1:{node.server_port}", session_token="t", retry_for=0)
            mocked.call("POST", "/v1/keys")
            closed.wait()
        self.fails("unavailable", mocked.call, "POST", "/v1/keys")


class Time(Case):
    def test_early_renewal(self):
        other = Client.from_env()
        other.encrypt("alias/app", b"a")
        first = other._credentials._session.header

        with mock.patch("time.time", return_value=time.time() + 46 * 60):
            with mock.patch("builtins.open", side_effect=PermissionError) as opened:
                other.encrypt("alias/app", b"a")
                other.encrypt("alias/app", b"a")
        self.assertEqual((opened.call_count, other._credentials._session.header), (1, first))

        with mock.patch("time.time", return_value=time.time() + 55 * 60):
            other.encrypt("alias/app", b"a")
        self.assertNotEqual(other._credentials._session.header, first)

    def test_failed_node_regains_its_place(self):
        with socket.socket() as dead:
            dead.bind(("127.0.0.1", 0))
            other = Client.from_env(addr=[f"https://127.0.0.1:{dead.getsockname()[1]}", os.environ["LOCKSTEP_ADDR"]])
            other.encrypt("alias/app", b"a")
            failure = other._cluster.nodes[0].failure
            other.encrypt("alias/app", b"a")
            self.assertEqual(other._cluster.nodes[0].failure, failure)

            with mock.patch("time.monotonic", return_value=time.monotonic() + 301):
                other.encrypt("alias/app", b"a")
            self.assertGreater(other._cluster.nodes[0].failure, failure)


class Settings(Case):
    def test_overrides(self):
        with mock.patch.dict(os.environ, LOCKSTEP_SESSION_TOKEN="wrong", LOCKSTEP_REGION="xx-nowhere-1"):
            Client.from_env(role="pod", region="").encrypt("alias/app", b"a")
            self.assertRaisesRegex(Error, "(?i)region", Client.from_env(role="pod", region=None).encrypt, "a", b"a")

    def test_each_fault_names_its_variable_but_not_its_value(self):
        for name in ("addr", "cacert", "client_cert", "client_key", "session_token", "secret_access_key", "region",
                     "account", "site", "profile", "web_identity_token_file"):
            value = "hunter2\n"
            with self.subTest(name):
                try:
                    Client.from_env(**{name: value}).encrypt("alias/app", b"a")
                    self.fail("the value was accepted")
                except (ValueError, Error):
                    printed = traceback.format_exc()
                self.assertIn(f"LOCKSTEP_{name.upper()}", printed)
                self.assertNotIn("hunter2", printed)

    def test_huge_file_is_refused(self):
        with tempfile.NamedTemporaryFile() as huge, open(os.environ["LOCKSTEP_CACERT"], "rb") as ca:
            huge.write(ca.read() + b"\n" * (16 << 20))
            huge.flush()
            for path in (huge.name, "/dev/zero"):
                self.assertRaisesRegex(ValueError, "LOCKSTEP_CACERT.*too large", Client.from_env, cacert=path)

    def test_plain_http_stays_on_this_machine(self):
        for host in ("127.0.0.2:8200", "[::1]", "LocalHost", "host.docker.internal:8200"):
            Client.from_env(addr=[f"http://{host}"]).close()
        for host in ("kms1:8200", "10.0.0.1", "127.0.0.1.example.com"):
            self.assertRaisesRegex(ValueError, "use https", Client.from_env, addr=[f"http://{host}"])

    def test_printing_hides_credentials(self):
        addr = os.environ["LOCKSTEP_ADDR"].replace("//", "//user:hunter2@")
        with Client.from_env(addr=[addr], session_token="hunter2") as other:
            error = self.fails("unauthenticated", other.encrypt, "alias/app", b"a")
        state = [vars(part) for part in (other, other._cluster, other._credentials)]
        self.assertNotIn("hunter2", f"{other} {state} {error} {error!r}")


class Envelopes(Case):
    def setUp(self):
        self.alias = "alias/python-" + self.id().rsplit(".", 1)[1]
        self.key = client.call("POST", "/v1/keys", {"alias_name": self.alias})["key"]
        self.envelope = Envelope(client, self.alias)
        self.foreign = Envelope(client, "alias/app").encrypt(b"foreign")

    def outcomes(self, batch, items):
        with self.assertRaises(BatchError) as raised:
            batch(items)
        return [getattr(result, "code", result) for result in raised.exception.results]

    def test_sizes(self):
        for plaintext in b"", b"a", os.urandom(5 << 20):
            stored = self.envelope.encrypt(plaintext, b"row")
            self.assertEqual(len(stored), len(plaintext) + 180)
            self.assertEqual(self.envelope.decrypt(memoryview(stored), b"row"), plaintext)
        self.assertRaises(TypeError, self.envelope.encrypt, "text")
        self.assertRaises(TypeError, self.envelope.encrypt, b"a", 17)

    def test_damage(self):
        stored = self.envelope.encrypt(b"value")
        self.fails("invalid_ciphertext", self.envelope.decrypt, stored, b"other")
        self.fails("incorrect_key", self.envelope.decrypt, self.foreign)
        damaged = [stored[:i] for i in range(len(stored))]
        damaged += [stored[:i] + bytes([stored[i] ^ 1]) + stored[i + 1:] for i in range(len(stored))]
        for envelope in damaged[::7]:
            self.assertRaises(Error, self.envelope.decrypt, envelope)

        outcomes = self.outcomes(self.envelope.decrypt_batch, [(one, None) for one in [*damaged, stored]])
        self.assertEqual(set(outcomes[:-1]), {"invalid_ciphertext", "incorrect_key"})
        self.assertEqual(outcomes[-1], b"value")

    def test_batches_accept_only_the_key(self):
        stored = self.envelope.encrypt(b"own")
        for name in self.alias, self.key["arn"], self.key["key_id"]:
            envelope = Envelope(client, name)
            rows = [self.foreign, self.foreign, stored, b""]
            self.assertEqual(self.outcomes(envelope.decrypt_batch, [(row, b"") for row in rows]),
                             ["incorrect_key", "incorrect_key", b"own", "invalid_ciphertext"])
            moved = self.outcomes(envelope.re_encrypt_batch, rows)
            self.assertEqual(moved[:2] + moved[3:], ["incorrect_key", "incorrect_key", "invalid_ciphertext"])
            self.assertEqual(envelope.decrypt(moved[2]), b"own")

    def test_alias_with_a_colon(self):
        client.call("POST", "/v1/mounts", {"path": "team", "type": "transit"})
        client.call("POST", "/v1/keys", {"alias_name": "alias/transit:team:app"})
        envelope = Envelope(client, "alias/transit:team:app")
        self.assertEqual(envelope.decrypt_batch([(envelope.encrypt(b"a"), None)]), [b"a"])

    def test_requests_of_a_page(self):
        page = [(self.envelope.encrypt(b"a"), None)] * 100
        for name, requests in (self.alias, 2), (self.key["arn"], 1):
            with mock.patch.object(client, "call", wraps=client.call) as call:
                self.assertEqual(Envelope(client, name).decrypt_batch(page), [b"a"] * 100)
            self.assertEqual(call.call_count, requests)
        self.assertEqual(self.envelope.decrypt_batch([]), [])
        self.fails("invalid_key_id", Envelope(client, "app").decrypt_batch, page)


if __name__ == "__main__":
    unittest.main()
