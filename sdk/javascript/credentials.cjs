// The Authorization header, and the logins that renew a role's session.
"use strict";

const { base64, printable } = require("./arguments.cjs");
const { builtin } = require("./builtin.cjs");
const { LockstepError } = require("./errors.cjs");

/**
 * @typedef {import("./request.cjs").Request} Request
 * @typedef {{header: string, renewAt: number, expiresAt: number}} Session
 */

/** Sends requests to a cluster as one caller. */
class Credentials {
  #cluster;
  /** @type {Session} */
  #session = { header: "", renewAt: Infinity, expiresAt: Infinity };
  #role = "";
  #tokenFile = "";
  /** @type {Promise<void> | undefined} */
  #login;

  /** @param {import("./failover.cjs").Cluster} cluster @param {import("./types.cjs").Settings} settings */
  constructor(cluster, settings) {
    const { sessionToken, accessKeyId, secretAccessKey, role, webIdentityTokenFile, account } = settings;
    this.#cluster = cluster;

    if (sessionToken) {
      this.#session.header = `Bearer ${printable(sessionToken, "LOCKSTEP_SESSION_TOKEN")}`;
    } else if (accessKeyId || secretAccessKey) {
      if (!accessKeyId || !secretAccessKey) {
        throw new TypeError("set both LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY");
      }
      this.#session.header = `Basic ${base64(Buffer.from(`${accessKeyId}:${secretAccessKey}`))}`;
    } else if (!settings.clientCert) {
      if (!role || !webIdentityTokenFile) {
        throw new TypeError("set LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY, or LOCKSTEP_ROLE and " +
          "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE; under 'lockstep run', add --keep-credentials");
      }
      const arn = `arn:aws:iam::${account || "000000000000"}:role/${role.replace(/^role\//, "")}`;
      this.#role = role.startsWith("arn:") ? role : arn;
      this.#tokenFile = webIdentityTokenFile;
      this.#session.expiresAt = 0;
    }
  }

  /** @type {(request: Request) => Promise<any>} */
  async send(request) {
    await this.#authorize(request);
    try {
      return await this.#cluster.send(request);
    } catch (error) {
      // A write in doubt is not repeated, because a new session may be another caller.
      const rejected = error instanceof LockstepError && error.code === "unauthenticated";
      if (!rejected || !this.#role || request.inDoubt) throw error;
    }

    if (this.#session.header === request.headers.Authorization) this.#session.expiresAt = 0;
    await this.#authorize(request);
    return this.#cluster.send(request);
  }

  /** @type {(request: Request) => Promise<void>} */
  async #authorize(request) {
    const session = this.#session;
    const now = Date.now(); // The monotonic clock stops while a machine is suspended.
    if (now >= session.expiresAt) {
      await this.#renew();
    } else if (now >= session.renewAt) {
      session.renewAt = now + Math.max(10_000, (session.expiresAt - now) / 2);
      this.#renew().catch(() => {}); // The session is still valid.
    }

    if (this.#session.header) request.headers.Authorization = this.#session.header;
  }

  /** Starts a login, or joins the running one. */
  #renew() {
    this.#login ??= this.#logIn().catch((error) => {
      const detail = `Logging in as ${this.#role}: ${error.detail ?? error.message}`;
      throw new LockstepError(error.code ?? "internal", detail, error.status, error.requestId);
    }).finally(() => this.#login = undefined);
    return this.#login;
  }

  async #logIn() {
    const file = builtin.fs.createReadStream(this.#tokenFile, { end: 1 << 20 });
    const content = await builtin.consumers.text(file).catch((error) => {
      // The path is omitted, because it may be a token that was set by mistake.
      const detail = `LOCKSTEP_WEB_IDENTITY_TOKEN_FILE must name a readable file: ${error.code}.`;
      throw new LockstepError("invalid_identity_token", detail);
    });

    const token = content.replace(/[^!-~]/g, ""); // also a byte order mark, and UTF-16
    if (!token) {
      throw new LockstepError("invalid_identity_token", "The file in LOCKSTEP_WEB_IDENTITY_TOKEN_FILE is empty.");
    }

    const body = {
      role_arn: this.#role,
      role_session_name: builtin.os.hostname().replace(/[^\w+=,.@-]/g, "-").slice(0, 64).padEnd(2, "-"),
      web_identity_token: token,
    };
    const request = this.#cluster.request("POST", "/v1/assume-role-with-web-identity", body);
    const response = await this.#cluster.send(request);

    const now = Date.now();
    let life = Date.parse(response.expiration) - now;
    if (life <= 0) life = 300_000; // This machine's clock is ahead, which must not cause a login for every call.
    const header = `Bearer ${response.session_token}`;
    this.#session = { header, renewAt: now + life * 0.75, expiresAt: now + life * 0.98 };
  }
}

module.exports = { Credentials };
