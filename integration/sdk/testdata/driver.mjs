// Makes the calls that driver_test.go orders, one JSON line each.
import dns from "node:dns";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, LockstepError } from "../../../sdk/javascript/client.js";

const client = Client.fromEnv();

if (process.env.SLOW_LOOKUP_MS) {
  const { lookup } = dns;
  let queue = Promise.resolve(); // Real lookups also wait for a thread.
  dns.lookup = (_, ...rest) => {
    if (process.env.SLOW_LOOKUP_MS === "0") return;
    queue = queue.then(() => sleep(Number(process.env.SLOW_LOOKUP_MS))).then(() => lookup("127.0.0.1", ...rest));
  };
}

async function call({ method, path, body }) {
  try {
    return { response: await client.call(method, path, body) };
  } catch (error) {
    if (!(error instanceof LockstepError)) throw error;
    return { code: error.code, status: error.status, request_id: error.requestId, message: error.message };
  }
}

for await (const line of createInterface(process.stdin)) {
  console.log(JSON.stringify(await Promise.all(JSON.parse(line).map(call))));
}
