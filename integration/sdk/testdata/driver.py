"""Makes the calls that driver_test.go orders, one JSON line each."""

import json
import os
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from lockstep_kms import Client, Error

client = Client.from_env()


def look_up_slowly(host, *args, look_up=socket.getaddrinfo):
    time.sleep(int(os.environ["SLOW_LOOKUP_MS"]) / 1000)
    return look_up("127.0.0.1", *args)


if "SLOW_LOOKUP_MS" in os.environ:
    socket.getaddrinfo = look_up_slowly


def call(order):
    try:
        return {"response": client.call(order["method"], order["path"], order.get("body"))}
    except Error as error:
        return {"code": error.code, "status": error.status, "request_id": error.request_id, "message": str(error)}


for line in sys.stdin:
    orders = json.loads(line)
    with ThreadPoolExecutor(len(orders)) as threads:
        print(json.dumps(list(threads.map(call, orders)), default=bytes.decode), flush=True)
