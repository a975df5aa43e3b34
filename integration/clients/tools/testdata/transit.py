"""Logs in with hvac, takes transit keys through their lifecycle, and changes KV settings."""
import os

import hvac
from hvac.exceptions import Forbidden, InvalidPath, InvalidRequest


def refused(kind, words, call, *args, **kwargs):
    try:
        call(*args, **kwargs)
    except kind as e:
        assert words in str(e), e
    else:
        raise AssertionError(f"{call.__name__} succeeded")


client = hvac.Client(url=os.environ["VAULT_ADDR"], token="wrong", verify=os.environ["VAULT_CACERT"])
assert client.sys.is_initialized() and not client.sys.is_sealed() and not client.is_authenticated()
assert client.sys.read_health_status().status_code == 200
role_id, secret_id = os.environ["VAULT_TOKEN"].split(".")
refused(InvalidRequest, "invalid role or secret ID", client.auth.approle.login, role_id, "wrong")
client.auth.approle.login(role_id, secret_id)
assert client.is_authenticated()
assert client.auth.token.renew_self()["auth"]["client_token"] == client.token
child = hvac.Client(url=client.url, token=client.auth.token.create(ttl="5m")["auth"]["client_token"],
                    verify=os.environ["VAULT_CACERT"])
assert child.sys.get_capabilities(["transit/random"])["data"]["capabilities"] == ["update"]
assert child.auth.token.renew_self(increment="1h")["auth"]["lease_duration"] <= 300
child.auth.token.revoke_self()
assert not child.is_authenticated() and client.is_authenticated()

tokens = client.auth.token
for revoke, field in (tokens.revoke, "client_token"), (tokens.revoke_accessor, "accessor"):
    other = tokens.create(ttl="5m")["auth"]
    assert tokens.lookup(other["client_token"])["data"]["accessor"] == other["accessor"]
    assert tokens.renew(other["client_token"])["auth"]["lease_duration"] <= 300
    refused(InvalidRequest, "cannot tell", tokens.lookup_accessor, other["accessor"])
    response = revoke(other[field])
    if field == "accessor":
        assert "now revoked" in response["warnings"][1]
    else:
        assert response.status_code == 204
    refused(Forbidden, "bad token", tokens.lookup, other["client_token"])
    refused(InvalidRequest, "invalid accessor", tokens.renew_accessor, other["accessor"])
refused(InvalidRequest, "cannot be listed", tokens.list_accessors)

transit, hello, context = client.secrets.transit, "aGVsbG8=", "Y3R4"
refused(InvalidRequest, "never leave", transit.create_key, "hvac", exportable=True)
transit.create_key("hvac", derived=True)
assert "hvac" in transit.list_keys()["data"]["keys"]
old = transit.encrypt_data("hvac", hello, context=context)["data"]["ciphertext"]
transit.rotate_key("hvac")
new = transit.rewrap_data("hvac", old, context=context)["data"]["ciphertext"]
assert new.startswith("vault:v2:")
batch = transit.decrypt_data("hvac", "", batch_input=[{"ciphertext": c, "context": context} for c in (old, new)])
assert [r["plaintext"] for r in batch["data"]["batch_results"]] == [hello, hello]
transit.update_key_configuration("hvac", min_decryption_version=2, deletion_allowed=True)
refused(InvalidRequest, "too old", transit.decrypt_data, "hvac", old, context=context)
key = transit.generate_data_key("hvac", "plaintext", context=context)["data"]
assert transit.decrypt_data("hvac", key["ciphertext"], context=context)["data"]["plaintext"] == key["plaintext"]
assert len(transit.generate_random_bytes(8, "hex")["data"]["random_bytes"]) == 16
transit.delete_key("hvac")
refused(InvalidPath, "", transit.read_key, "hvac")

transit.create_key("hvac-signer", key_type="ecdsa-p256")
signature = transit.sign_data("hvac-signer", hello)["data"]["signature"]
client.write("transit/keys/hvac-mac", type="hmac")  # create_key does not know the type
mac = transit.generate_hmac("hvac-mac", hello)["data"]["hmac"]
for message, valid in (hello, True), (context, False):
    assert transit.verify_signed_data("hvac-signer", message, signature=signature)["data"]["valid"] is valid
    assert transit.verify_signed_data("hvac-mac", message, hmac=mac)["data"]["valid"] is valid

# hvac returns a Response for status 204 but a dict for 200, so a warning must not change the status.
kv = client.secrets.kv.v2
for n in range(5):
    kv.create_or_update_secret("a", {"n": n}, mount_point="hvac-jobs")
response = kv.configure(max_versions=3, mount_point="hvac-jobs")
assert response.status_code == 204 and "destroy 3 " in response.headers["Lockstep-Warning"]
metadata = kv.read_secret_metadata("a", mount_point="hvac-jobs")["data"]
response = client.write("hvac-jobs/metadata/a", **metadata)
assert response.status_code == 204 and "created_time" in response.headers["Lockstep-Warning"]
