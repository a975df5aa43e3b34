/// <reference types="node" />

/** The settings are the LOCKSTEP_ variables in camel case. */
export interface Settings {
  addr?: string | readonly string[];
  /** The path of a PEM file, like clientCert and clientKey. */
  cacert?: string;
  sessionToken?: string;
  accessKeyId?: string;
  secretAccessKey?: string;
  clientCert?: string;
  clientKey?: string;
  role?: string;
  webIdentityTokenFile?: string;
  account?: string;
  region?: string;
  /** Tries "all" addresses, or this many of the first, in a random order of the client's own. */
  spread?: number | string;
  /** Not supported. */
  site?: "";
  /** Not supported. */
  profile?: "";
  /** Replaces the time limits of each attempt. The limit for connecting then includes the DNS lookup. */
  timeoutMs?: number;
  /** How long a call keeps trying. The default is 10,000. */
  retryForMs?: number;
}

export interface Options {
  /** An aborted call rejects with the signal's reason, or with outcome_unknown if a write may have been applied. */
  signal?: AbortSignal;
  timeoutMs?: number;
}

export interface WriteOptions extends Options {
  idempotencyKey?: string;
}

export interface SignOptions extends Options {
  messageType?: "RAW" | "DIGEST" | "EXTERNAL_MU";
  /** An ECDSA signature in a JWT needs "raw". */
  signatureFormat?: "der" | "raw";
}

export type Context = Readonly<Record<string, string>>;
export type Item = readonly [data: Uint8Array, context?: Context];
export type EnvelopeItem = readonly [ciphertext: Uint8Array, associatedData?: Uint8Array];

export interface Encrypted {
  ciphertext: Buffer;
  keyId: string;
  /** Undefined for asymmetric keys. */
  keyVersion?: number;
}

export interface DataKey extends Encrypted {
  plaintext: Buffer;
}

export interface PublicKey {
  der: Buffer;
  keyId: string;
  jwk?: Record<string, string>;
}

export interface Secret {
  /** The JSON text of the fields. */
  value: Buffer;
  /** An integer beyond 2^53 is a BigInt. A longer decimal than a number holds is a Number object with all digits. */
  fields: Record<string, any>;
  version: number;
}

/** A failed call. status and requestId are undefined if there was no response. */
export class LockstepError extends Error {
  constructor(code: string, detail: string, status?: number, requestId?: string);
  code: string;
  /** The message without the code, status and request ID. */
  detail: string;
  status?: number;
  requestId?: string;
  reason?: string;
  retryAfterMs: number;
  /** Set with outcome_unknown. */
  idempotencyKey?: string;
}

/** Some items of a batch failed. code is that of the first. */
export class BatchError<Result = unknown> extends LockstepError {
  results: (Result | LockstepError)[];
}

/** Calls one cluster. Create one client and share it. */
export class Client {
  constructor(settings: Settings);
  /**
   * Returns a client that the LOCKSTEP_ variables configure. To ignore a variable, override it with "". A credential
   * among the overrides hides the other kinds in the environment.
   */
  static fromEnv(overrides?: Settings): Client;
  /** Closes the idle connections. A later call opens new ones. */
  close(): void;

  encrypt(key: string, plaintext: Uint8Array, context?: Context,
    options?: Options & { algorithm?: string }): Promise<Encrypted>;
  /** Only an asymmetric ciphertext needs key and algorithm. */
  decrypt(ciphertext: Uint8Array, context?: Context,
    options?: Options & { key?: string; algorithm?: string }): Promise<Buffer>;
  /** The default size is 32 bytes. */
  generateDataKey(key: string, context?: Context, options?: Options & { size?: number }): Promise<DataKey>;
  /** Moves a ciphertext to the current version of key. It keeps its context, unless newContext is given. */
  reEncrypt(key: string, ciphertext: Uint8Array, context?: Context,
    options?: Options & { newContext?: Context }): Promise<Encrypted>;

  encryptBatch(key: string, items: Iterable<Item>, options?: Options): Promise<Encrypted[]>;
  decryptBatch(items: Iterable<Item>, options?: Options): Promise<Buffer[]>;
  generateDataKeyBatch(key: string, contexts: Iterable<Context | undefined>,
    options?: Options & { size?: number }): Promise<DataKey[]>;
  reEncryptBatch(key: string, items: Iterable<Item>, options?: Options): Promise<Encrypted[]>;

  sign(key: string, message: Uint8Array, algorithm: string, options?: SignOptions): Promise<Buffer>;
  /** Resolves to true, or rejects with the code invalid_signature. */
  verify(key: string, message: Uint8Array, signature: Uint8Array, algorithm: string,
    options?: SignOptions): Promise<boolean>;
  getPublicKey(key: string, options?: Options): Promise<PublicKey>;

  getSecret(name: string, options?: Options & { version?: number }): Promise<Secret>;
  /**
   * Replaces all fields, and returns the new version. With cas, it fails with invalid_state unless that is the newest
   * version; 0 means that there is none.
   */
  putSecret(name: string, value: Readonly<Record<string, unknown>> | Uint8Array,
    options?: WriteOptions & { cas?: number }): Promise<number>;

  /** Calls any route, and returns the parsed response. Encode names in path, and bytes in body, yourself. */
  call(method: string, path: string, body?: object, options?: WriteOptions): Promise<any>;
}

/**
 * Encrypts values of any size, each with its own data key, in the layout of Tink's KMS envelope. It accepts only
 * envelopes of the given key. If that is an alias and the alias moves, earlier envelopes fail with incorrect_key.
 * The associated data is checked locally, so neither policies nor the audit log see it.
 */
export class Envelope {
  constructor(client: Client, key: string);
  encrypt(plaintext: Uint8Array, associatedData?: Uint8Array, options?: Options): Promise<Buffer>;
  decrypt(ciphertext: Uint8Array, associatedData?: Uint8Array, options?: Options): Promise<Buffer>;
  /** An alias costs one more request. */
  decryptBatch(items: Iterable<EnvelopeItem>, options?: Options): Promise<Buffer[]>;
  /** Moves the data keys to the key's current version. It neither changes nor verifies the data. */
  reEncryptBatch(ciphertexts: Iterable<Uint8Array>, options?: Options): Promise<Buffer[]>;
}
