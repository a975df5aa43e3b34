// Envelope encryption of values of any size.
"use strict";

const { buffer, plain, segment } = require("./arguments.cjs");
const { builtin } = require("./builtin.cjs");
const { BatchError, LockstepError, allSucceeded } = require("./errors.cjs");

/**
 * @typedef {import("./types.cjs").Client} API
 * @typedef {import("./types.cjs").Envelope} EnvelopeAPI
 * @typedef {import("./types.cjs").WriteOptions} Options
 * @typedef {{wrapped: Buffer, payload: Buffer}} EnvelopeParts
 */

const NONCE = 12;
const TAG = 16;
const KEY_FIELD = 0x1a; // Tink encrypts a data key as the protobuf message AesGcmKey, which has only this field.

/**
 * Tink's KMS envelope: length of the next field (4 bytes) | encrypted data key | nonce | encrypted data | tag
 * @implements {EnvelopeAPI}
 */
class Envelope {
  #client;
  #key;

  /** @param {API} client @param {string} key */
  constructor(client, key) {
    segment(key); // Without a key, a decryption would accept any.
    this.#client = client;
    this.#key = key;
  }

  /** @type {EnvelopeAPI["encrypt"]} */
  async encrypt(plaintext, associatedData, options) {
    const message = builtin.crypto.randomBytes(2 + 32);
    message.set([KEY_FIELD, 32]);
    try {
      const nonce = builtin.crypto.randomBytes(NONCE);
      const cipher = builtin.crypto.createCipheriv("aes-256-gcm", message.subarray(2), nonce);
      const encrypted = applyCipher(cipher, buffer(plaintext), associatedData);
      cipher.final();
      const { ciphertext } = await this.#client.encrypt(this.#key, message, undefined, options);
      return joinEnvelope(ciphertext, nonce, ...encrypted, cipher.getAuthTag());
    } finally {
      message.fill(0);
    }
  }

  /** @type {EnvelopeAPI["decrypt"]} */
  async decrypt(ciphertext, associatedData, options) {
    const parts = splitEnvelope(ciphertext);
    if (parts instanceof LockstepError) throw parts;
    const plaintext = openEnvelope(await this.#unwrap(parts, options), parts, associatedData);
    if (plaintext instanceof LockstepError) throw plaintext;
    return plaintext;
  }

  /** @type {EnvelopeAPI["decryptBatch"]} */
  async decryptBatch(items, options) {
    const pairs = [...items];
    const all = pairs.map(([ciphertext]) => splitEnvelope(ciphertext));
    const id = await this.#findKeyId(all, options);
    const own = all.map((one) => one instanceof LockstepError || keyIdOf(one.wrapped) === id ? one : this.#foreign());
    return eachDataKey(own, (wrapped) => this.#client.decryptBatch(wrapped, options),
      (message, parts, index) => openEnvelope(message, parts, pairs[index][1]));
  }

  /** @type {EnvelopeAPI["reEncryptBatch"]} */
  async reEncryptBatch(ciphertexts, options) {
    const all = [...ciphertexts].map((one) => splitEnvelope(Buffer.from(buffer(one)))); // The caller may reuse it.
    return eachDataKey(all, (wrapped) => this.#client.reEncryptBatch(this.#key, wrapped, options),
      ({ ciphertext }, { wrapped, payload }) =>
        keyIdOf(ciphertext) === keyIdOf(wrapped) ? joinEnvelope(ciphertext, payload) : this.#foreign());
  }

  /** @type {(parts: EnvelopeParts, options?: Options) => Promise<Buffer>} */
  #unwrap({ wrapped }, options = {}) {
    return this.#client.decrypt(wrapped, undefined, { ...plain(options), key: this.#key });
  }

  /**
   * Returns the key's ID in hexadecimal, or "". For an alias, it decrypts data keys until one succeeds, because
   * describing the alias would need another permission. It replaces an item that fails with its error.
   * @type {(all: (EnvelopeParts | LockstepError)[], options?: Options) => Promise<string>}
   */
  async #findKeyId(all, options) {
    const match = this.#key.match(/^(?:arn:(?:[^:]*:){4}key\/)?(?:mrk-)?([0-9a-f-]{32,36})$/);
    if (match) return match[1].replaceAll("-", "");

    /** @type {Map<string, [EnvelopeParts, number][]>} */
    const byKey = new Map();
    all.forEach((parts, index) => {
      if (parts instanceof LockstepError) return;
      const id = keyIdOf(parts.wrapped);
      if (!byKey.get(id)?.push([parts, index])) byKey.set(id, [[parts, index]]);
    });

    for (const [id, candidates] of [...byKey].sort((a, b) => b[1].length - a[1].length)) {
      for (const [parts, index] of candidates) {
        try {
          (await this.#unwrap(parts, options)).fill(0);
          return id;
        } catch (error) {
          if (!(error instanceof LockstepError)) throw error;
          if (error.code === "incorrect_key") break;
          // The second code may concern only one version.
          if (error.code !== "invalid_ciphertext" && error.code !== "key_disabled") throw error;
          all[index] = error;
        }
      }
    }
    return "";
  }

  #foreign() {
    return new LockstepError("incorrect_key", `The envelope was not encrypted with ${this.#key}.`);
  }
}

/** @type {(envelope: Uint8Array) => EnvelopeParts | LockstepError} */
function splitEnvelope(envelope) {
  const bytes = buffer(envelope);
  const length = bytes.length < 4 ? 0 : bytes.readUInt32BE();
  const hasHeader = length >= 22 && bytes[4] === 1;
  if (!hasHeader || length > Math.min(4096, bytes.length - 4 - NONCE - TAG)) return invalidEnvelope();
  return { wrapped: bytes.subarray(4, 4 + length), payload: bytes.subarray(4 + length) };
}

/** @type {(wrapped: Buffer, ...payload: Buffer[]) => Buffer} */
function joinEnvelope(wrapped, ...payload) {
  const envelope = Buffer.concat([Buffer.alloc(4), wrapped, ...payload]);
  envelope.writeUInt32BE(wrapped.length);
  return envelope;
}

/** @type {(message: Buffer, parts: EnvelopeParts, associatedData?: Uint8Array) => Buffer | LockstepError} */
function openEnvelope(message, { payload }, associatedData) {
  const size = message.length - 2;
  if (![16, 32].includes(size) || message[0] !== KEY_FIELD || message[1] !== size) return invalidEnvelope();
  const cipher = builtin.crypto.createDecipheriv(size === 16 ? "aes-128-gcm" : "aes-256-gcm", message.subarray(2),
    payload.subarray(0, NONCE));
  message.fill(0);
  cipher.setAuthTag(payload.subarray(-TAG));

  const plaintext = applyCipher(cipher, payload.subarray(NONCE, -TAG), associatedData);
  try {
    cipher.final();
  } catch {
    return invalidEnvelope();
  }
  return Buffer.concat(plaintext);
}

/**
 * Works in pieces, because update takes less than 2 GiB.
 * @type {(cipher: import("node:crypto").CipherGCM | import("node:crypto").DecipherGCM, data: Buffer,
 *   associatedData?: Uint8Array) => Buffer[]}
 */
function applyCipher(cipher, data, associatedData) {
  cipher.setAAD(buffer(associatedData ?? Buffer.alloc(0)));
  const pieces = [];
  for (let at = 0; at < data.length; at += 2 ** 24) pieces.push(cipher.update(data.subarray(at, at + 2 ** 24)));
  return pieces;
}

/**
 * Sends the data keys of the well-formed envelopes in a batch, and finishes each that succeeds.
 * @type {(all: (EnvelopeParts | LockstepError)[], batch: (items: [Buffer][]) => Promise<any[]>,
 *   finish: (result: any, parts: EnvelopeParts, index: number) => unknown) => Promise<Buffer[]>}
 */
async function eachDataKey(all, batch, finish) {
  /** @type {[Buffer][]} */
  const items = all.flatMap((parts) => parts instanceof LockstepError ? [] : [[parts.wrapped]]);
  const results = await batch(items).catch((error) => {
    if (error instanceof BatchError) return error.results;
    throw error;
  });

  let next = 0;
  return allSucceeded(all.map((parts, index) => {
    if (parts instanceof LockstepError) return parts;
    const result = results[next++];
    return result instanceof LockstepError ? result : finish(result, parts, index);
  }));
}

/** @param {Buffer} wrapped */
function keyIdOf(wrapped) {
  return wrapped.toString("hex", 2, 18);
}

function invalidEnvelope() {
  return new LockstepError("invalid_ciphertext", "The envelope is not valid: it was cut or modified, or encrypted " +
    "with different associated data.");
}

module.exports = { Envelope };
