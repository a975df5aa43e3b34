"""Makes the calls that storm_callers.go orders, each in a thread."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

from lockstep_kms import Client, Error

clients = [Client.from_env() for _ in range(int(sys.argv[1]))]


def call(call_id: str, client: str) -> None:
    try:
        clients[int(client)].encrypt(sys.argv[2], bytes(32))
        os.write(1, f"{call_id} 1\n".encode())
    except Error:
        os.write(1, f"{call_id} 0\n".encode())


print("ready", flush=True)
with ThreadPoolExecutor(8 * len(clients)) as threads:
    for line in sys.stdin:
        threads.submit(call, *line.split())
