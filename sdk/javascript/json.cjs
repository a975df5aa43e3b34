// JSON that keeps the digits of a secret's numbers.
"use strict";

const { builtin } = require("./builtin.cjs");

/** A decimal that a number may not hold exactly. It computes as the nearest number, and prints as it was written. */
class LongDecimal extends Number {
  /** @param {string} text */
  constructor(text) {
    super(text);
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/** @type {(text: string) => number | bigint | LongDecimal} */
function exactNumber(text) {
  const number = Number(text);
  if (/^-?\d+$/.test(text)) return Number.isSafeInteger(number) ? number : BigInt(text);
  const digits = (/** @type {string} */ s) => s.replace(/e.*|\D/gi, "").match(/[1-9](\d*[1-9])?/)?.[0];
  return digits(text) === digits(String(number)) && Math.abs(number) < 2 ** 53 ? number : new LongDecimal(text);
}

/**
 * Node.js 20 neither shows a reviver the text of a number nor writes raw text, so numbers pass as marked strings.
 * @type {(json: string) => any}
 */
function parseExactly(json) {
  const mark = builtin.crypto.randomUUID();
  const marked = json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g, (all, n) => n ? `"${mark}${n}"` : all);
  return JSON.parse(marked, (_, value) =>
    typeof value === "string" && value.startsWith(mark) ? exactNumber(value.slice(mark.length)) : value);
}

/**
 * Refuses a field that JSON would drop, or whose digits may have been lost.
 * @type {(fields: object) => string}
 */
function stringifyExactly(fields) {
  const mark = builtin.crypto.randomUUID();
  return JSON.stringify(fields, (name, value) => {
    if (typeof value === "bigint" || value instanceof LongDecimal) return mark + value.toString();
    const isUnsafe = typeof value === "number" && !(Math.abs(value) < 2 ** 53);
    if (value === undefined || value?.type === "Buffer" || isUnsafe) {
      throw new TypeError(`the field "${name}" has no exact JSON form: pass a large integer as a BigInt, or the ` +
        "secret's JSON text as a Buffer");
    }
    return value;
  }).replace(new RegExp(`"${mark}([^"]*)"`, "g"), "$1");
}

module.exports = { parseExactly, stringifyExactly };
