// The trusted CAs and the client certificate.
"use strict";

const { builtin, clock, sleep } = require("./builtin.cjs");

/** @typedef {import("./types.cjs").Settings} Settings */

const MAX_PEM = 16 << 20;

/** @param {import("node:fs").PathLike} path A file or a pipe, which need not end. */
function readPEM(path) {
  const file = builtin.fs.openSync(path, "r");
  try {
    const buffer = Buffer.allocUnsafe(MAX_PEM + 1); // Only the part that is filled takes memory.
    for (let size = 0; size <= MAX_PEM;) {
      const read = builtin.fs.readSync(file, buffer, size, buffer.length - size, null);
      if (!read) return Buffer.from(buffer.subarray(0, size));
      size += read;
    }
    throw Object.assign(new RangeError("the file is too large"), { code: "EFBIG" });
  } finally {
    builtin.fs.closeSync(file);
  }
}

/** The TLS context, which is replaced when the client certificate is renewed. */
class TLS {
  checkAt = Infinity;
  /** @type {Promise<unknown> | undefined} */
  #checking;
  #ca;
  /** @type {{path: string, owner: number}[]} */
  #files = []; // the certificate and its key
  /** @type {Buffer | undefined} */
  #cert;

  /** @param {Settings} settings */
  constructor({ cacert, clientCert, clientKey }) {
    let remedy = "set LOCKSTEP_CACERT to the path of a readable PEM file";
    try {
      this.#ca = cacert ? readPEM(cacert) : undefined;
      if (this.#ca) new builtin.crypto.X509Certificate(this.#ca); // createSecureContext accepts any text.

      remedy = "set LOCKSTEP_CLIENT_CERT and LOCKSTEP_CLIENT_KEY to the PEM files of a certificate and its key, " +
        "without a passphrase";
      const paths = clientCert || clientKey ? [clientCert ?? "", clientKey ?? ""] : [];
      this.context = this.#newContext(paths.map(readPEM));
      const { statSync } = builtin.fs;
      if (paths.length && paths.every((path) => typeof path === "string" && statSync(path).isFile())) {
        this.#files = paths.map((path) => ({ path: builtin.path.resolve(path), owner: statSync(path).uid }));
        this.checkAt = clock() + 1000;
      }
    } catch (error) { // Its message is omitted, because the path may be a key that was set by mistake.
      throw new TypeError(`${remedy}: ${/** @type {NodeJS.ErrnoException} */ (error).code}`);
    }
  }

  /** @param {Buffer[]} pair */
  #newContext([cert, key]) {
    // An intermediate CA can be the anchor. Without a CA, that option would drop NODE_EXTRA_CA_CERTS.
    const options = { ca: this.#ca, cert, key, allowPartialTrustChain: Boolean(this.#ca) };
    const context = builtin.tls.createSecureContext(options);
    this.#cert = cert;
    return context;
  }

  /** Waits only briefly, because a file system can hang. */
  check() {
    return this.#checking ??= Promise.race([sleep(200), this.#renew()]);
  }

  async #renew() {
    try {
      const pair = await Promise.all(this.#files.map(async ({ path, owner }) => {
        const info = await builtin.fs.promises.stat(path);
        const isUsable = info.isFile() && info.uid === owner && info.size <= MAX_PEM;
        return isUsable ? builtin.fs.promises.readFile(path) : Buffer.alloc(0);
      }));
      const { createPrivateKey, X509Certificate } = builtin.crypto;
      const leaf = new X509Certificate(pair[0]);
      const isValid = Date.parse(leaf.validFrom) <= Date.now() && Date.now() <= Date.parse(leaf.validTo);
      // createSecureContext would accept a key of another type.
      if (isValid && !this.#cert?.equals(pair[0]) && leaf.checkPrivateKey(createPrivateKey(pair[1]))) {
        this.context = this.#newContext(pair);
      }
    } catch {
      // The pair may be half written.
    }
    this.checkAt = clock() + 1000;
    this.#checking = undefined;
  }
}

module.exports = { TLS };
