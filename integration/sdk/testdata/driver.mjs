// Makes the calls that driver_test.go orders, one JSON line each.
import { createInterface } from "node:readline";

import { Client, LockstepError } from "../../../sdk/javascript/client.js";

const client = Client.fromEnv();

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
