// Compares the client's encryptions per second with those of a bare keep-alive loop. See bench/README.md.
import { readFileSync } from "node:fs";
import https from "node:https";
import { createSecureContext } from "node:tls";

import { Client } from "../../sdk/javascript/client.js";

const { env } = process;
const client = Client.fromEnv();
const { hostname: host, port } = new URL(String(env.LOCKSTEP_ADDR).split(",")[0]);
const secureContext = createSecureContext({ ca: readFileSync(String(env.LOCKSTEP_CACERT)) });
const login = Buffer.from(`${env.LOCKSTEP_ACCESS_KEY_ID}:${env.LOCKSTEP_SECRET_ACCESS_KEY}`).toString("base64");
const options = { host, port, method: "POST", path: "/v1/keys/alias%2Fapp/encrypt",
  agent: new https.Agent({ keepAlive: true, secureContext }),
  headers: { "Authorization": `Basic ${login}`, "Content-Type": "application/json" } };
const plaintext = Buffer.alloc(32);
const context = { order: "17" };

/** @type {() => Promise<Buffer>} */
const bare = () => new Promise((resolve, reject) => {
  https.request(options, (response) => {
    let text = "";
    response.on("data", (chunk) => text += chunk);
    response.on("end", () => resolve(Buffer.from(JSON.parse(text).ciphertext, "base64")));
  }).on("error", reject).end(JSON.stringify({ plaintext: plaintext.toString("base64"), encryption_context: context }));
});

/** @type {() => Promise<Buffer>} */
const withClient = async () => (await client.encrypt("alias/app", plaintext, context)).ciphertext;

/** @type {(call: () => Promise<Buffer>, count?: number) => Promise<number>} */
async function rate(call, count = 1000) {
  const began = performance.now();
  for (let i = 0; i < count; i++) await call();
  return 1000 * count / (performance.now() - began);
}

/** @type {(values: number[]) => number} */
const median = (values) => values.sort((a, b) => a - b)[values.length >> 1];

const rounds = [];
for (let i = 0; i < 26; i++) rounds.push([await rate(bare), await rate(withClient)]);
rounds.splice(0, 5); // The first rounds warm up.
const rates = [0, 1].map((column) => median(rounds.map((round) => round[column])).toFixed(0));
const ratio = median(rounds.map(([without, withIt]) => withIt / without));
console.log(`bare ${rates[0]}/s, client ${rates[1]}/s, median ratio ${ratio.toFixed(2)}`);
