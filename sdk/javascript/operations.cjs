// The Client and its operations.
"use strict";

const { base64, pairs, plain, printable, refuseUnknown, segment } = require("./arguments.cjs");
const { builtin } = require("./builtin.cjs");
const { Credentials } = require("./credentials.cjs");
const { LockstepError, allSucceeded } = require("./errors.cjs");
const { Cluster, unknown } = require("./failover.cjs");
const { parseExactly, stringifyExactly } = require("./json.cjs");
const { OPEN } = require("./request.cjs");

/**
 * @typedef {import("./types.cjs").Client} API
 * @typedef {import("./types.cjs").Settings} Settings
 * @typedef {import("./types.cjs").WriteOptions} Options
 */

const SETTINGS = ["addr", "cacert", "account", "region", "site", "profile", "spread"];
const CREDENTIALS = [["sessionToken"], ["accessKeyId", "secretAccessKey"], ["clientCert", "clientKey"],
  ["role", "webIdentityTokenFile"]];

const MAX_BATCH_BYTES = 60 << 10; // A node serves fewer requests at a time if they exceed 64 KiB.

/** @implements {API} */
class Client {
  #cluster;
  #credentials;

  /** @param {Settings} settings */
  constructor(settings = {}) {
    refuseUnknown(settings, [...SETTINGS, ...CREDENTIALS.flat(), "timeoutMs", "retryForMs"]);
    if (settings.profile) {
      throw new TypeError("only the lockstep command reads LOCKSTEP_PROFILE: unset it, and set LOCKSTEP_ADDR");
    }
    if (settings.site) {
      throw new TypeError("this client does not support LOCKSTEP_SITE: unset it, and put the site's nodes first in " +
        "LOCKSTEP_ADDR");
    }

    this.#cluster = new Cluster(settings);
    this.#credentials = new Credentials(this.#cluster, settings);
  }

  /** @param {Settings} [overrides] */
  static fromEnv(overrides = {}) {
    const given = Object.fromEntries(Object.entries(overrides).filter(([, value]) => (value ?? null) !== null));
    const kinds = CREDENTIALS.filter((names) => names.some((name) => given[name]));
    const names = [SETTINGS, ...kinds.length ? kinds : CREDENTIALS].flat();
    const variable = (/** @type {string} */ name) => `LOCKSTEP_${name.replace(/[A-Z]/g, "_$&").toUpperCase()}`;
    return new Client({ ...Object.fromEntries(names.map((name) => [name, process.env[variable(name)]])), ...given });
  }

  close() {
    this.#cluster.close();
  }

  /** @type {API["encrypt"]} */
  async encrypt(key, plaintext, context, options = {}) {
    const { algorithm, ...rest } = plain(options);
    const body = item(context, { plaintext: base64(plaintext), encryption_algorithm: algorithm });
    return encrypted(await this.call("POST", keyPath(key, "encrypt"), body, rest));
  }

  /** @type {API["decrypt"]} */
  async decrypt(ciphertext, context, options = {}) {
    const { key, algorithm, ...rest } = plain(options);
    const body = item(context, { ciphertext: base64(ciphertext), encryption_algorithm: algorithm });
    const path = key === undefined ? "/v1/decrypt" : keyPath(key, "decrypt");
    return plaintext(await this.call("POST", path, body, rest));
  }

  /** @type {API["generateDataKey"]} */
  async generateDataKey(key, context, options = {}) {
    const { size = 32, ...rest } = plain(options);
    const body = item(context, { number_of_bytes: size });
    return dataKey(await this.call("POST", keyPath(key, "generate-data-key"), body, rest));
  }

  /** @type {API["reEncrypt"]} */
  async reEncrypt(key, ciphertext, context, options = {}) {
    const { newContext, ...rest } = plain(options);
    const body = { ciphertext: base64(ciphertext), source_encryption_context: pairs(context),
      destination_encryption_context: pairs(newContext ?? context) };
    return encrypted(await this.call("POST", keyPath(key, "re-encrypt"), body, rest));
  }

  /** @type {API["encryptBatch"]} */
  async encryptBatch(key, items, options) {
    const bodies = [...items].map(([data, context]) => item(context, { plaintext: base64(data) }));
    return this.#batch(keyPath(key, "encrypt-batch"), bodies, encrypted, options);
  }

  /** @type {API["decryptBatch"]} */
  async decryptBatch(items, options) {
    const bodies = [...items].map(([data, context]) => item(context, { ciphertext: base64(data) }));
    return this.#batch("/v1/decrypt-batch", bodies, plaintext, options);
  }

  /** @type {API["generateDataKeyBatch"]} */
  async generateDataKeyBatch(key, contexts, options = {}) {
    const { size = 32, ...rest } = plain(options);
    const bodies = [...contexts].map((context) => item(context, { number_of_bytes: size }));
    return this.#batch(keyPath(key, "generate-data-key-batch"), bodies, dataKey, rest);
  }

  /** @type {API["reEncryptBatch"]} */
  async reEncryptBatch(key, items, options) {
    const bodies = [...items].map(([data, context]) => item(context, { ciphertext: base64(data) }));
    return this.#batch(keyPath(key, "re-encrypt-batch"), bodies, encrypted, options);
  }

  /** @type {API["sign"]} */
  async sign(key, message, algorithm, options = {}) {
    const { messageType, signatureFormat, ...rest } = plain(options);
    const body = { message: base64(message), signing_algorithm: algorithm, message_type: messageType,
      signature_format: signatureFormat };
    return Buffer.from((await this.call("POST", keyPath(key, "sign"), body, rest)).signature, "base64");
  }

  /** @type {API["verify"]} */
  async verify(key, message, signature, algorithm, options = {}) {
    const { messageType, signatureFormat, ...rest } = plain(options);
    const body = { message: base64(message), signature: base64(signature), signing_algorithm: algorithm,
      message_type: messageType, signature_format: signatureFormat };
    return (await this.call("POST", keyPath(key, "verify"), body, rest)).signature_valid === true;
  }

  /** @type {API["getPublicKey"]} */
  async getPublicKey(key, options) {
    const response = await this.call("GET", keyPath(key, "get-public-key"), undefined, options);
    return { der: Buffer.from(response.public_key, "base64"), keyId: response.key_id, jwk: response.jwk };
  }

  /** @type {API["getSecret"]} */
  async getSecret(name, options = {}) {
    const { version, ...rest } = plain(options);
    const query = version === undefined ? "" : `?version=${encodeURIComponent(version)}`;
    const response = await this.call("GET", `/v1/secrets/${segment(name)}/value${query}`, undefined, rest);
    const value = Buffer.from(response.value, "base64");
    const { version: found } = response.version;
    return printedAs({ version: found }, { value, fields: parseExactly(value.toString()), version: found });
  }

  /** @type {API["putSecret"]} */
  async putSecret(name, value, options = {}) {
    const { cas, ...rest } = plain(options);
    if ("cas" in options && !Number.isInteger(cas)) throw new TypeError("cas must be a version number");
    const bytes = builtin.util.types.isUint8Array(value) ? value : Buffer.from(stringifyExactly(plain(value)));
    const body = { value: base64(bytes), cas };
    return (await this.call("POST", `/v1/secrets/${segment(name)}/value`, body, rest)).version.version;
  }

  /** @type {API["call"]} */
  async call(method, path, body, options = {}) {
    refuseUnknown(options, ["signal", "idempotencyKey", "timeoutMs"]);
    const { signal, idempotencyKey, timeoutMs } = options;
    signal?.throwIfAborted();
    if (!/^[A-Za-z]+ \/[!-~]*$/.test(`${method} ${path}`)) {
      throw new TypeError("call needs an HTTP method, and a percent-encoded path such as /v1/keys/alias%2Fapp");
    }

    const request = this.#cluster.request(method.toUpperCase(), path, body, timeoutMs, signal);
    if (request.writes) {
      request.headers["Idempotency-Key"] = printable(idempotencyKey || builtin.crypto.randomUUID(), "idempotencyKey");
    }

    try {
      const sender = OPEN.test(request.route) ? this.#cluster : this.#credentials;
      return await waitFor(sender.send(request), signal);
    } catch (error) {
      throw request.inDoubt || (request.writes && request.inFlight) ? unknown(request, error) : error;
    }
  }

  /** @type {(path: string, items: object[], convert: (result: any) => unknown, options?: Options) => Promise<any[]>} */
  async #batch(path, items, convert, options) {
    const results = [];
    for (const part of split(items)) {
      const response = await this.call("POST", path, { items: part }, options);
      if (response.results.length !== part.length) throw new RangeError("the response has another number of items");
      for (const result of response.results) {
        results.push(result.error ? new LockstepError(result.error.code, result.error.message) : convert(result));
      }
    }
    return allSucceeded(results);
  }
}

/**
 * Waits for a call's work until its signal aborts. Only this wait keeps the process alive. A running attempt goes on
 * after an abort, so that the client learns of a frozen node even if every caller gives up early.
 * @type {(work: Promise<any>, signal?: AbortSignal) => Promise<any>}
 */
function waitFor(work, signal) {
  if (signal) builtin.events.setMaxListeners(0, signal); // Many calls may share it.
  const hold = builtin.timers.setInterval(() => {}, 1 << 30);
  let abort = () => {};
  return new Promise((resolve, reject) => {
    abort = () => reject(signal?.reason);
    signal?.addEventListener("abort", abort);
    work.then(resolve, reject);
  }).finally(() => {
    builtin.timers.clearInterval(hold);
    signal?.removeEventListener("abort", abort);
  });
}

/** @param {object[]} items */
function* split(items) {
  let part = [];
  let size = 0;
  for (const item of items) {
    const length = Buffer.byteLength(JSON.stringify(item)) + 1;
    if (part.length === 500 || (part.length && size + length > MAX_BATCH_BYTES)) {
      yield part;
      part = [];
      size = 0;
    }
    part.push(item);
    size += length;
  }
  if (part.length) yield part;
}

/** @type {<T extends object>(visible: object, result: T) => T} */
function printedAs(visible, result) {
  return Object.defineProperty(result, builtin.util.inspect.custom, { value: () => visible });
}

/** @type {(key: string, operation: string) => string} */
const keyPath = (key, operation) => `/v1/keys/${segment(key)}/${operation}`;
/** @type {(context: object | undefined, fields: object) => object} */
const item = (context, fields) => ({ ...fields, encryption_context: pairs(context) });
/** @type {(response: any) => Buffer} */
const plaintext = (response) => Buffer.from(response.plaintext, "base64");
/** @type {(response: any) => import("./types.cjs").Encrypted} */
const encrypted = ({ ciphertext, key_id: keyId, key_version: keyVersion }) =>
  ({ ciphertext: Buffer.from(ciphertext, "base64"), keyId, keyVersion });
/** @type {(response: any) => import("./types.cjs").DataKey} */
const dataKey = (response) => {
  const visible = encrypted(response);
  return printedAs(visible, { ...visible, plaintext: plaintext(response) });
};

module.exports = { Client };
