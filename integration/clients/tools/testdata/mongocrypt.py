"""Drives libmongocrypt as a MongoDB driver does, with a file as the key vault.

Usage: mongocrypt.py encrypt TEXT | decrypt. The settings come from settings.py in the working directory.
"""
import ctypes
import os
import runpy
import socket
import ssl
import sys
from pathlib import Path

import bson

NEED_KEYS, NEED_KMS, READY = 3, 4, 5  # mongocrypt_ctx_state_t
lib = ctypes.CDLL("libmongocrypt.so.0")
settings = runpy.run_path("settings.py", {"os": os})
(provider,) = settings["kms_providers"]
vault, field = Path("key.bson"), Path("field.bson")
buffers = []  # the library does not copy its inputs


class Handle(ctypes.c_void_p):
    """An opaque pointer, which ctypes does not convert to int."""


def call(result, name, *args):
    function = getattr(lib, "mongocrypt_" + name)
    function.restype = result
    return function(*args)


def must(name, *args):
    if not call(ctypes.c_bool, name, *args):
        sys.exit(name + " failed")


def binary(data):
    if isinstance(data, dict):
        data = bson.encode(data)
    buffers.append(data)
    return call(Handle, "binary_new_from_data", data, len(data))


def output(name, handle):
    out = call(Handle, "binary_new")
    must(name, handle, out)
    return ctypes.string_at(call(Handle, "binary_data", out), call(ctypes.c_uint32, "binary_len", out))


def exchange(request):
    endpoint = ctypes.c_char_p()
    must("kms_ctx_endpoint", request, ctypes.byref(endpoint))
    host, port = endpoint.value.decode().split(":")
    assert host == "127.0.0.1", host
    options = settings["kms_tls_options"][provider]
    tls = ssl.create_default_context(cafile=options["tlsCAFile"])
    if "tlsCertificateKeyFile" in options:
        tls.load_cert_chain(options["tlsCertificateKeyFile"])
    with tls.wrap_socket(socket.create_connection((host, int(port)), 60), server_hostname=host) as conn:
        conn.sendall(output("kms_ctx_message", request))
        while needed := call(ctypes.c_uint32, "kms_ctx_bytes_needed", request):
            data = conn.recv(needed)
            if not data or not call(ctypes.c_bool, "kms_ctx_feed", request, binary(data)):
                status = call(Handle, "status_new")
                call(ctypes.c_bool, "kms_ctx_status", request, status)
                sys.exit(f"KMS: {call(ctypes.c_char_p, 'status_message', status, None)}")


def finish(ctx):
    while (state := call(ctypes.c_int, "ctx_state", ctx)) != READY:
        if state == NEED_KEYS:
            must("ctx_mongo_feed", ctx, binary(vault.read_bytes()))
            must("ctx_mongo_done", ctx)
        elif state == NEED_KMS:
            while request := call(Handle, "ctx_next_kms_ctx", ctx):
                exchange(request)
            must("ctx_kms_done", ctx)
        else:
            sys.exit(f"unexpected state {state}")
    return output("ctx_finalize", ctx)


crypt = call(Handle, "new")
must("setopt_kms_providers", crypt, binary(settings["kms_providers"]))
must("init", crypt)
ctx = call(Handle, "ctx_new", crypt)
if sys.argv[1] == "encrypt":
    name = binary({"keyAltName": "orders"})
    must("ctx_setopt_key_encryption_key", ctx, binary({"provider": provider, **settings["master_key"]}))
    must("ctx_setopt_key_alt_name", ctx, name)
    must("ctx_datakey_init", ctx)
    vault.write_bytes(finish(ctx))

    ctx = call(Handle, "ctx_new", crypt)
    must("ctx_setopt_key_alt_name", ctx, name)
    must("ctx_setopt_algorithm", ctx, b"AEAD_AES_256_CBC_HMAC_SHA_512-Random", -1)
    must("ctx_explicit_encrypt_init", ctx, binary({"v": sys.argv[2]}))
    field.write_bytes(finish(ctx))
else:
    must("ctx_explicit_decrypt_init", ctx, binary(field.read_bytes()))
    print(bson.decode(finish(ctx))["v"])
