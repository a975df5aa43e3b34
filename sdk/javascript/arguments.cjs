// Checks and encodes what callers pass.
"use strict";

const { builtin } = require("./builtin.cjs");

/**
 * Refuses a Map or a number, which would lose its content silently.
 * @type {<T>(value: T) => T}
 */
function plain(value) {
  if (value !== undefined && Object.prototype.toString.call(value) !== "[object Object]") {
    throw new TypeError("a context, the fields of a secret, a body and options must be plain objects");
  }
  return value;
}

/** @param {object} [context] */
function pairs(context) {
  if (Object.values(plain(context ?? {})).some((value) => typeof value !== "string")) { // JSON would drop undefined.
    throw new TypeError("the values of an encryption context must be strings");
  }
  return context ?? undefined;
}

/** @type {(options: object, names: string[]) => void} */
function refuseUnknown(options, names) {
  const other = Object.keys(plain(options)).find((name) => !names.includes(name));
  if (other) throw new TypeError(`there is no option ${other}`);
}

/** @type {(value: string, name: string) => string} */
function printable(value, name) {
  if (!/^[ -~]*$/.test(value)) throw new TypeError(`${name} must be printable ASCII, without a line break`);
  return value;
}

/** @param {string} name */
function segment(name) {
  if (typeof name !== "string" || ["", ".", ".."].includes(name)) {
    throw new TypeError("the name of the key or secret is missing or malformed");
  }
  return encodeURIComponent(name);
}

/** @param {Uint8Array} data */
function buffer(data) {
  if (!builtin.util.types.isUint8Array(data)) throw new TypeError("data must be a Buffer or Uint8Array");
  return Buffer.from(data.buffer, data.byteOffset, data.length);
}

/** @param {Uint8Array} data */
function base64(data) {
  return buffer(data).toString("base64");
}

module.exports = { base64, buffer, pairs, plain, printable, refuseUnknown, segment };
