"""External key stores, as boto3 and the AWS CLI see them. keystore_long_test.go sets the variables that this reads."""

import base64
import concurrent.futures
import contextlib
import json
import os
import ssl
import subprocess
import threading
import time
import unittest
import urllib.request
import uuid

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

import xksfaults as faults
from xksproxy import PRIVATE_WORDS, Proxy

SECRET = os.environ["PROXY_SECRET"]
NODES = os.environ["NODES"].split(",")
OPERATOR = os.environ["AWS_ACCESS_KEY_ID"] + ":" + os.environ["AWS_SECRET_ACCESS_KEY"]
BOUND = 5  # seconds in which a call must fail, with room for a busy machine
MESSAGE, CONTEXT = b"a message that no proxy may see", {"tenant": "7"}


def client(node, region="us-east-1"):
    def has_no_secret(http_response, **_):
        if SECRET in http_response.text or PRIVATE_WORDS in http_response.text:
            raise AssertionError(http_response.text)
    config = Config(retries={"total_max_attempts": 1}, max_pool_connections=32)
    made = boto3.client("kms", endpoint_url=node, region_name=region, config=config)
    made.meta.events.register("after-call", has_no_secret)
    return made


def use_new_account():
    """Gives the next test an account of its own, because an account has at most ten stores."""
    global nodes, kms
    request = urllib.request.Request(NODES[0] + "/v1/accounts", b"{}", {
        "Authorization": "Basic " + base64.b64encode(OPERATOR.encode()).decode(), "Content-Type": "application/json"})
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"])) as r:
        root = json.load(r)
    os.environ.update(AWS_ACCESS_KEY_ID=root["access_key_id"], AWS_SECRET_ACCESS_KEY=root["secret_access_key"])
    boto3.setup_default_session()
    nodes = [client(node) for node in NODES]
    kms = nodes[0]


def settings(endpoint, path, key_id, secret=SECRET):
    return dict(CustomKeyStoreName=uuid.uuid4().hex, CustomKeyStoreType="EXTERNAL_KEY_STORE",
                XksProxyConnectivity="PUBLIC_ENDPOINT", XksProxyUriEndpoint=endpoint, XksProxyUriPath=path,
                XksProxyAuthenticationCredential={"AccessKeyId": key_id, "RawSecretAccessKey": secret})


def create(arguments):
    """Creates a store, and returns the arguments that name it."""
    return {"CustomKeyStoreId": kms.create_custom_key_store(**arguments)["CustomKeyStoreId"]}


def describe(store):
    return nodes[1].describe_custom_key_stores(**store)["CustomKeyStores"][0]


def connect(store):
    kms.connect_custom_key_store(**store)
    found = describe(store)
    return found["ConnectionState"], found.get("ConnectionErrorCode")


def new_path():
    return f"/{uuid.uuid4()}/kms/xks/v1"


class Case(unittest.TestCase):
    """The base of tests that have a connected store, a key in it, and a ciphertext."""

    def setUp(self):
        use_new_account()

    def set_up_store(self, arguments, external):
        self.arguments, self.store = arguments, create(arguments)
        self.assertEqual(connect(self.store), ("CONNECTED", None))
        self.key = self.create_key(XksKeyId=external)["Arn"]
        self.blob = self.encrypt()

    def create_key(self, **arguments):
        defaults = {"Origin": "EXTERNAL_KEY_STORE", "XksKeyId": "spare", **self.store}
        return kms.create_key(**{**defaults, **arguments})["KeyMetadata"]

    def encrypt(self, at=None):
        at = at or kms
        return at.encrypt(KeyId=self.key, Plaintext=MESSAGE, EncryptionContext=CONTEXT)["CiphertextBlob"]

    def decrypt(self, at=None):
        at = at or kms
        self.assertEqual(at.decrypt(CiphertextBlob=self.blob, EncryptionContext=CONTEXT)["Plaintext"], MESSAGE)

    def recovers(self):
        """Polls, because a store gets one call at a time after time-outs, and a health check may still be hanging."""
        deadline = time.monotonic() + BOUND
        while time.monotonic() < deadline:
            with contextlib.suppress(kms.exceptions.KMSInvalidStateException):
                return self.decrypt()
        self.decrypt()

    def key_state(self):
        key = nodes[2].describe_key(KeyId=self.key)["KeyMetadata"]
        self.assertEqual(key["Enabled"], key["KeyState"] == "Enabled")
        return key["KeyState"]

    def refused(self, name, call, **arguments):
        """Checks that a call fails in time. The name None allows every client error."""
        start = time.monotonic()
        with self.subTest(call=call.__name__):
            with self.assertRaises(ClientError) as raised:
                call(**arguments)
            self.assertLess(time.monotonic() - start, BOUND)
            response = raised.exception.response
            if name:
                self.assertEqual(response["Error"]["Code"], name + "Exception", response["Error"])
            self.assertEqual(response["ResponseMetadata"]["HTTPStatusCode"], 400, response["Error"])


class SpecifiedProxy(Case):
    def setUp(self):
        super().setUp()
        self.proxy = Proxy(int(os.environ["PROXY_PORT"]), os.environ["CERTIFICATES"])
        self.proxy.secrets["A" * 20] = SECRET
        self.proxy.keys = {name: os.urandom(32) for name in ("a-Key_1.0", "spare")}
        self.proxy.start()
        self.addCleanup(self.proxy.stop)
        self.set_up_store(self.settings(), "a-Key_1.0")

    def tearDown(self):
        self.assertEqual(self.proxy.violations, [])

    def settings(self, **others):
        return {**settings(f"https://localhost:{self.proxy.port}", new_path(), "A" * 20), **others}

    @contextlib.contextmanager
    def fault(self, name, begin):
        with self.subTest(fault=name):
            server = self.proxy.server
            begin(self.proxy)
            try:
                yield
            finally:
                self.proxy.fault = None
                if self.proxy.server is not server:
                    self.proxy.start()

    @contextlib.contextmanager
    def expecting(self, *kinds):
        """Checks that the proxy gets exactly these requests."""
        self.proxy.calls.clear()
        yield self.proxy.calls
        self.assertEqual([call.kind for call in self.proxy.calls], list(kinds))

    def test_descriptions(self):
        self.assertEqual([(c.kind, c.fields["requestMetadata"]["kmsOperation"]) for c in self.proxy.calls], [
            ("health", "CreateCustomKeyStore"), ("health", "ConnectCustomKeyStore"), ("metadata", "CreateKey"),
            ("encrypt", "Encrypt")])
        found = describe({"CustomKeyStoreName": self.arguments["CustomKeyStoreName"]})
        self.assertRegex(found["CustomKeyStoreId"], "^cks-[0-9a-f]{17}$")
        self.assertEqual(found["CustomKeyStoreType"], "EXTERNAL_KEY_STORE")
        self.assertAlmostEqual(found["CreationDate"].timestamp(), time.time(), delta=300)
        self.assertEqual(found["XksProxyConfiguration"], {
            "Connectivity": "PUBLIC_ENDPOINT", "AccessKeyId": "A" * 20, "UriPath": self.arguments["XksProxyUriPath"],
            "UriEndpoint": self.arguments["XksProxyUriEndpoint"]})
        key = nodes[1].describe_key(KeyId=self.key)["KeyMetadata"]
        self.assertEqual((key["Origin"], key["CustomKeyStoreId"], key["XksKeyConfiguration"]),
                         ("EXTERNAL_KEY_STORE", found["CustomKeyStoreId"], {"Id": "a-Key_1.0"}))
        create(self.settings())
        pages = kms.get_paginator("describe_custom_key_stores").paginate(PaginationConfig={"PageSize": 1})
        self.assertEqual([page["CustomKeyStores"] for page in pages].count([found]), 1)
        self.refused("CustomKeyStoreNotFound", client(NODES[0], "eu-west-1").describe_custom_key_stores, **self.store)

    def test_states_of_a_store(self):
        self.store = create(self.settings())
        self.assertEqual(describe(self.store)["ConnectionState"], "DISCONNECTED")
        self.refused(faults.STATE, self.create_key)
        self.refused(faults.STATE, kms.disconnect_custom_key_store, **self.store)
        with self.fault("no key manager", faults.fleet("UNAVAILABLE")):
            self.assertEqual(connect(self.store), ("FAILED", "XKS_PROXY_NOT_REACHABLE"))
            self.refused(faults.UNREACHABLE, kms.create_custom_key_store, **self.settings())
        self.refused(faults.STATE, kms.connect_custom_key_store, **self.store)
        kms.disconnect_custom_key_store(**self.store)
        self.assertNotIn("ConnectionErrorCode", describe(self.store))
        with self.fault("one key manager", faults.fleet("UNAVAILABLE", "DEGRADED")):
            self.assertEqual(connect(self.store), ("CONNECTED", None))
        self.assertEqual(connect(self.store), ("CONNECTED", None))
        self.refused(faults.STATE, kms.delete_custom_key_store, **self.store)
        kms.disconnect_custom_key_store(**self.store)
        kms.delete_custom_key_store(**self.store)
        self.refused("CustomKeyStoreNotFound", kms.describe_custom_key_stores, **self.store)

    def test_states_of_a_key(self):
        with self.expecting():
            kms.disconnect_custom_key_store(**self.store)
            self.assertEqual(self.key_state(), "Unavailable")
            for node in nodes:
                self.refused("KMSInvalidState", self.encrypt, at=node)
                self.refused("KMSInvalidState", self.decrypt, at=node)
            kms.tag_resource(KeyId=self.key, Tags=[{"TagKey": "a", "TagValue": "1"}])
            kms.schedule_key_deletion(KeyId=self.key)
            self.assertEqual(self.key_state(), "PendingDeletion")
            self.refused("CustomKeyStoreHasCMKs", kms.delete_custom_key_store, **self.store)
            kms.cancel_key_deletion(KeyId=self.key)
            self.assertEqual(self.key_state(), "Unavailable")
        connect(self.store)
        with self.expecting():
            self.refused("Disabled", self.decrypt)
        kms.enable_key(KeyId=self.key)
        for node in nodes:
            self.decrypt(node)

    def test_restrictions_of_stores(self):
        other = create(self.settings())
        name, path = self.arguments["CustomKeyStoreName"], {"XksProxyUriPath": self.arguments["XksProxyUriPath"]}
        self.refused("CustomKeyStoreNameInUse", kms.create_custom_key_store, **self.settings(CustomKeyStoreName=name))
        self.refused("CustomKeyStoreNameInUse", kms.update_custom_key_store, NewCustomKeyStoreName=name, **other)
        self.refused("XksProxyUriInUse", kms.create_custom_key_store, **self.settings(**path))
        self.refused("XksProxyUriInUse", kms.update_custom_key_store, **path, **other)
        for field in (field for field in self.arguments if field.startswith("Xks")):
            self.refused(None, kms.create_custom_key_store, **{k: v for k, v in self.settings().items() if k != field})
        forbidden = Proxy(0, self.proxy.certificates)  # key_store_hosts does not have its port.
        forbidden.start()
        self.addCleanup(forbidden.stop)
        there = {"XksProxyUriEndpoint": f"https://localhost:{forbidden.server.server_port}"}
        self.refused(faults.STATE, kms.update_custom_key_store, **there, **self.store)
        self.refused(None, kms.update_custom_key_store, **there, **other)
        self.refused(None, kms.create_custom_key_store, **self.settings(**there))
        self.assertEqual(forbidden.server.connections, [])

    def test_restrictions_of_keys(self):
        self.refused("XksKeyAlreadyInUse", self.create_key, XksKeyId="a-Key_1.0")
        self.refused("XksKeyNotFound", self.create_key, XksKeyId="unknown")
        self.refused("CustomKeyStoreNotFound", self.create_key, CustomKeyStoreId="cks-1234567890abcdef0")
        for wrong in ({"keySpec": "AES_128"}, {"keyUsage": ["ENCRYPT"]}, {"keyStatus": "DISABLED"}):
            with self.fault(wrong, faults.changing(**wrong)):
                self.refused("XksKeyInvalidConfiguration", self.create_key)
        for wrong in ({"MultiRegion": True}, {"Origin": "AWS_KMS"}, {"Origin": "EXTERNAL"},
                      {"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"},
                      {"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}):
            self.refused(None, self.create_key, **wrong)
        unsupported = "UnsupportedOperation"
        self.refused(unsupported, kms.enable_key_rotation, KeyId=self.key)
        if hasattr(kms, "rotate_key_on_demand"):
            self.refused(unsupported, kms.rotate_key_on_demand, KeyId=self.key)
        for call in (kms.generate_data_key_pair, kms.generate_data_key_pair_without_plaintext):
            self.refused(unsupported, call, KeyId=self.key, KeyPairSpec="ECC_NIST_P256")
        self.refused(unsupported, kms.get_parameters_for_import, KeyId=self.key, WrappingKeySpec="RSA_2048",
                     WrappingAlgorithm="RSAES_OAEP_SHA_256")
        self.refused(unsupported, kms.generate_random, NumberOfBytes=1, **self.store)

    def test_update_while_connected(self):
        for node in nodes:
            self.decrypt(node)
        new = dict(XksProxyAuthenticationCredential={"AccessKeyId": "B" * 30, "RawSecretAccessKey": SECRET + "+/="},
                   XksProxyUriPath=new_path(), NewCustomKeyStoreName=uuid.uuid4().hex, **self.store)
        self.proxy.secrets["B" * 30] = SECRET
        self.refused("XksProxyIncorrectAuthenticationCredential", kms.update_custom_key_store, **new)
        self.decrypt()
        self.proxy.secrets = {"B" * 30: SECRET + "+/="}
        kms.update_custom_key_store(**new)
        self.assertEqual(describe(self.store)["CustomKeyStoreName"], new["NewCustomKeyStoreName"])
        for node in nodes:
            self.decrypt(node)
            self.assertIn(new["XksProxyUriPath"], self.proxy.calls[-1].path)
        self.refused("Validation", kms.update_custom_key_store, **self.store,
                     XksProxyAuthenticationCredential={"AccessKeyId": "B" * 30, "RawSecretAccessKey": SECRET + "!"})

    def test_one_round_trip_on_kept_connections(self):
        with self.expecting(*["encrypt", "decrypt"] * 20) as calls:
            for _ in range(20):
                made = kms.generate_data_key(KeyId=self.key, KeySpec="AES_256")
                self.assertEqual(kms.decrypt(CiphertextBlob=made["CiphertextBlob"])["Plaintext"], made["Plaintext"])
        self.assertLessEqual(len({call.connection for call in calls}), 2)  # A health check may occupy the first.
        self.assertEqual(calls[-2].fields["requestMetadata"], {
            "awsPrincipalArn": f"arn:aws:iam::{self.key.split(':')[4]}:root", "kmsKeyArn": self.key,
            "kmsOperation": "GenerateDataKey", "kmsRequestId": made["ResponseMetadata"]["RequestId"]})
        with self.expecting("encrypt"):
            kms.generate_data_key_without_plaintext(KeyId=self.key, NumberOfBytes=1024)
        ordinary, second = kms.create_key()["KeyMetadata"]["Arn"], self.create_key()["Arn"]
        for to, *kinds in ((second, "decrypt", "encrypt"), (ordinary, "decrypt"), (self.key, "encrypt")):
            with self.expecting(*kinds):
                self.blob = kms.re_encrypt(CiphertextBlob=self.blob, SourceEncryptionContext=CONTEXT,
                                           DestinationKeyId=to, DestinationEncryptionContext=CONTEXT)["CiphertextBlob"]
            self.decrypt()

    def test_denied_caller_never_reaches_the_proxy(self):
        policy = json.loads(kms.get_key_policy(KeyId=self.key, PolicyName="default")["Policy"])
        policy["Statement"].append({"Effect": "Deny", "Principal": "*", "Action": "kms:*crypt", "Resource": "*"})
        kms.put_key_policy(KeyId=self.key, PolicyName="default", Policy=json.dumps(policy))
        with self.expecting():
            self.refused("AccessDenied", self.encrypt)
            self.refused("AccessDenied", self.decrypt)

    def test_double_encryption(self):
        seen = self.proxy.calls[-1].fields["plaintext"]
        self.assertNotIn(MESSAGE, seen)
        self.assertNotIn(seen[-16:], self.blob)
        self.refused(None, kms.decrypt, CiphertextBlob=self.blob, EncryptionContext={"tenant": "8"})
        with self.subTest("the inner ciphertext, which would open without the external key"):
            self.refused(None, kms.decrypt, CiphertextBlob=seen, EncryptionContext=CONTEXT)
        for end in range(1, len(self.blob) + 1):
            for damaged in (faults.flip(self.blob[:end]) + self.blob[end:], self.blob[:end - 1] or self.blob + b"x"):
                with self.subTest(end=end, size=len(damaged)):
                    self.refused(None, kms.decrypt, CiphertextBlob=damaged, EncryptionContext=CONTEXT)
        self.blob = self.encrypt()
        with self.fault("answers for another ciphertext", faults.changing(plaintext=seen)):
            self.refused("KMSInvalidState", self.decrypt)
        self.decrypt()
        self.proxy.keys["a-Key_1.0"] = os.urandom(32)
        self.refused("KMSInvalidState", self.decrypt)

    def test_what_a_proxy_may_do(self):
        self.proxy.iv_size, self.proxy.metadata = 16, os.urandom(20)
        largest, context = os.urandom(4096), {"k": "v" * 6000}
        for name, begin in (("slow", faults.responding(faults.slow)), ("more fields", faults.changing(vendor=1)),
                            ("restarts", faults.presenting("good"))):
            with self.fault(name, begin):
                blob = kms.encrypt(KeyId=self.key, Plaintext=largest, EncryptionContext=context)["CiphertextBlob"]
                self.assertEqual(kms.decrypt(CiphertextBlob=blob, EncryptionContext=context)["Plaintext"], largest)

    def test_lies(self):
        for lies, call in ((faults.BAD_ENCRYPTIONS, self.encrypt), (faults.BAD_DECRYPTIONS, self.decrypt)):
            for name, begin in lies.items():
                with self.fault(name, begin), self.expecting(call.__name__):
                    self.refused("KMSInvalidState", call)
                call()

    def test_faults(self):
        idle = create(self.settings())
        for name, fault in faults.FAULTS.items():
            with self.fault(name, fault.begin):
                self.refused("KMSInvalidState", self.encrypt)
                self.refused("KMSInvalidState", self.decrypt)
                self.refused(fault.key, self.create_key)
                self.refused(fault.store, kms.create_custom_key_store, **self.settings())
                self.refused(fault.store, kms.update_custom_key_store, XksProxyUriPath=new_path(), **self.store)
                state, code = connect(idle)
                kms.disconnect_custom_key_store(**idle)
                self.assertEqual((state, code), ("FAILED", fault.connection or code or "some code"))
                self.assertEqual(self.key_state(), "Enabled")
            self.recovers()

    def test_others_are_served_while_a_proxy_holds_a_call(self):
        ordinary = kms.create_key()["KeyMetadata"]["Arn"]
        held, served = threading.Event(), threading.Event()

        def hold(handler, answer):
            if "plaintext" in answer:
                held.set()
                served.wait(BOUND)
            handler.reply(answer)
        with self.fault("holds", faults.responding(hold)), concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.decrypt)
            self.assertTrue(held.wait(BOUND))
            kms.encrypt(KeyId=ordinary, Plaintext=MESSAGE)
            served.set()
            waiting.result()  # It would have timed out if the ordinary key had waited for it.

    def test_many_callers_wait_a_bounded_time(self):
        with self.fault("hangs", faults.responding(faults.hang)), concurrent.futures.ThreadPoolExecutor(32) as pool:
            for call in concurrent.futures.as_completed([pool.submit(self.encrypt) for _ in range(32)], 2 * BOUND):
                self.refused("KMSInvalidState", call.result)
        self.recovers()

    def test_command_line(self):
        # Version 1 would otherwise replace the endpoint with what it downloads from there.
        os.environ["AWS_CONFIG_FILE"] = os.path.join(self.proxy.certificates, "config")
        with open(os.environ["AWS_CONFIG_FILE"], "w") as f:
            f.write("[default]\ncli_follow_urlparam = false\n")
        for program in os.environ["AWS_PROGRAMS"].split(","):
            def aws(line):
                command = [program, "--endpoint-url", NODES[1], "--output", "text", "kms", *line.split()]
                return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
            store = "--custom-key-store-id " + aws(f"""create-custom-key-store --custom-key-store-name {uuid.uuid4()}
                --custom-key-store-type EXTERNAL_KEY_STORE --xks-proxy-connectivity PUBLIC_ENDPOINT
                --xks-proxy-uri-endpoint https://localhost:{self.proxy.port} --xks-proxy-uri-path {new_path()}
                --xks-proxy-authentication-credential AccessKeyId={"A" * 20},RawSecretAccessKey={SECRET}""")
            self.assertEqual(aws(f"connect-custom-key-store {store}"), "")
            key = aws(f"create-key --origin EXTERNAL_KEY_STORE --xks-key-id spare {store} --query KeyMetadata.Arn")
            generate = f"generate-data-key --key-id {key} --key-spec AES_256 --query [Plaintext,CiphertextBlob]"
            plaintext, blob = map(base64.b64decode, aws(generate).split())
            self.assertEqual(kms.decrypt(CiphertextBlob=blob)["Plaintext"], plaintext)
            with self.fault("hangs", faults.responding(faults.hang)):
                self.assertRegex(aws(generate), r"\(KMSInvalidStateException\).*proxy")
            self.assertEqual(aws(f"disconnect-custom-key-store {store}"), "")
            self.assertEqual(aws(f"update-custom-key-store {store} --xks-proxy-uri-path /new{new_path()}"), "")
            self.assertRegex(aws(f"describe-custom-key-stores {store}"), "(?s)DISCONNECTED.*/new/")
            self.assertIn("(CustomKeyStoreHasCMKsException)", aws(f"delete-custom-key-store {store}"))


class LockstepAsProxy(Case):
    def test_life_of_a_key(self):
        url, key_id = os.environ["PROXY_URL"], os.environ["PROXY_KEY_ID"]
        behind = boto3.client("kms", endpoint_url=url, verify=os.environ["PROXY_CA"], aws_access_key_id=key_id,
                              aws_secret_access_key=SECRET)
        external, path = behind.create_key()["KeyMetadata"]["KeyId"], "/xks/us-east-1/kms/xks/v1"
        self.refused("XksProxyIncorrectAuthenticationCredential", kms.create_custom_key_store,
                     **settings(url, path, key_id, "x" * 43))
        self.refused("XksProxyInvalidConfiguration", kms.create_custom_key_store,
                     **settings(url, "/xks/nowhere/kms/xks/v1", key_id))
        self.set_up_store(settings(url, path, key_id), external)
        self.refused("XksKeyNotFound", self.create_key, XksKeyId=str(uuid.uuid4()))
        largest = kms.encrypt(KeyId=self.key, Plaintext=bytes(4096))["CiphertextBlob"]
        self.assertEqual(kms.decrypt(CiphertextBlob=largest)["Plaintext"], bytes(4096))
        self.refused(None, behind.decrypt, CiphertextBlob=largest)
        behind.disable_key(KeyId=external)
        self.refused("KMSInvalidState", self.decrypt)
        behind.enable_key(KeyId=external)
        if hasattr(behind, "rotate_key_on_demand"):
            behind.rotate_key_on_demand(KeyId=external)
        for node in nodes:
            self.decrypt(node)


if __name__ == "__main__":
    unittest.main()
