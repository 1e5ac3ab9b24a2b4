import { ClusterError } from "./errors.js";

/** From here on JavaScript writes a number with an exponent, so nobody takes it for an integer. */
const EXPONENT_FROM = 1e21;
/** An integer that may be too long for a `number`. */
const LONG_INTEGER = /(?<![\w.+-])-?[1-9]\d{15,}(?![\w.])/;
const TOKENS = new RegExp(String.raw`\\.|"|${LONG_INTEGER.source}`, "g");

/** Returns a prefix for the strings that stand in for integers while `JSON` works on them. */
function randomMark(): string {
  return `bigint${crypto.getRandomValues(new Uint32Array(4)).join("_")}:`;
}

/**
 * Like `JSON.stringify`, but writes a `bigint` with all its digits. Throws a `RangeError` for NaN,
 * infinity, and an integer that JavaScript may have rounded.
 */
export function stringify(body: unknown): string | undefined {
  let mark: string | undefined;
  const text = JSON.stringify(body, function (this: Record<string, unknown>, name, value: unknown) {
    // Many applications define `BigInt.prototype.toJSON`, which has already changed `value`.
    const original = typeof value === "bigint" ? value : this[name];
    if (typeof original === "bigint") {
      mark ??= randomMark();
      return `${mark}${original}`;
    }
    if (typeof value === "number") {
      requireExact(name, value);
    }
    return value;
  });
  return mark ? text.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : text;
}

function requireExact(name: string, value: number): void {
  if (!Number.isFinite(value)) {
    throw new RangeError(`${name}: JSON cannot represent ${value}`);
  }
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER && Math.abs(value) < EXPONENT_FROM) {
    throw new RangeError(
      `${name}: ${value} may have been rounded; pass a bigint, and read JSON with parseJson`,
    );
  }
}

/** Like `JSON.parse`, but returns a `bigint` for an integer from 2⁵³ on. */
export function parseJson<T = unknown>(text: string): T {
  // This also reports a mistake at its place in the original text.
  const rounded = JSON.parse(text);
  if (!LONG_INTEGER.test(text)) {
    return rounded;
  }

  const mark = randomMark();
  let isInString = false;
  const marked = text.replace(TOKENS, (token) => {
    if (token === '"') {
      isInString = !isInString;
      return token;
    }
    return isInString || Number.isSafeInteger(Number(token)) ? token : `"${mark}${token}"`;
  });
  return JSON.parse(marked, (_name, value: unknown) =>
    typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value,
  );
}

/** Reads a response. */
export function parse<T>(text: string): T {
  try {
    return parseJson<T>(text || "null");
  } catch {
    throw new ClusterError(`the response is not JSON: ${text.slice(0, 200)}`);
  }
}
