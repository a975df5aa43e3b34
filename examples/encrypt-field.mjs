// Encrypts one field of a record through the REST API, with Node 18 or later: node encrypt-field.mjs
//
// The encryption context says which record the field belongs to. A ciphertext that is copied to another record fails
// to decrypt there.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";

/** @type {(name: string) => string} */
function env(name) {
  const value = process.env[name];
  if (!value) throw new Error(`set the variable ${name}`);
  return value;
}

const address = new URL(env("LOCKSTEP_ADDR").split(",")[0]); // a node, or the load balancer
const { request } = address.protocol === "http:" ? http : https; // Only 'lockstep dev' speaks plain HTTP.
const options = {
  method: "POST",
  headers: { "Content-Type": "application/json" },
  auth: `${env("LOCKSTEP_ACCESS_KEY_ID")}:${env("LOCKSTEP_SECRET_ACCESS_KEY")}`,
  // The private CA is trusted for these requests alone, for which fetch has no option.
  ca: process.env.LOCKSTEP_CACERT ? readFileSync(process.env.LOCKSTEP_CACERT) : undefined,
};

/**
 * Calls an operation of the key alias/app. A refusal is thrown with the cluster's error code as `code`.
 * @type {(operation: string, body: object) => Promise<Record<string, string>>}
 */
async function call(operation, body) {
  const url = new URL(`/v1/keys/${encodeURIComponent("alias/app")}/${operation}`, address);
  /** @type {http.IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(5000);
    request(url, { ...options, signal }, resolve).on("error", reject).end(JSON.stringify(body));
  });
  const answer = await text(response);
  if (response.statusCode === 200) return JSON.parse(answer);
  const { error = {} } = answer.startsWith("{") ? JSON.parse(answer) : {}; // A load balancer may answer in HTML.
  throw Object.assign(new Error(`status ${response.statusCode}: ${answer}`), { code: error.code });
}

/** @type {() => Promise<void>} */
async function main() {
  const ann = { table: "customers", id: "17", field: "iban" };
  const bob = { table: "customers", id: "18", field: "iban" };
  const plaintext = Buffer.from("DE89 3704 0044 0532 0130 00").toString("base64");

  const { ciphertext } = await call("encrypt", { plaintext, encryption_context: ann });
  const opened = await call("decrypt", { ciphertext, encryption_context: ann });
  console.log("record 17:", Buffer.from(opened.plaintext, "base64").toString());
  await call("decrypt", { ciphertext, encryption_context: bob }).catch((error) => {
    if (error.code !== "invalid_ciphertext") throw error;
    console.log("record 18: it does not open");
  });
}

main();
