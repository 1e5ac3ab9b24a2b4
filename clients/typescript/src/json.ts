import { ClusterError } from "./errors.js";

/** An integer that may be too long for a `number`. */
const LONG_INTEGER = /(?<![\w.+-])-?[1-9]\d{15,}(?![\w.])/;
const TOKENS = new RegExp(String.raw`\\.|"|${LONG_INTEGER.source}`, "g");

/** Returns a prefix for the strings that stand in for integers while `JSON` works on them. */
function randomMark(): string {
  return `bigint${crypto.getRandomValues(new Uint32Array(4)).join("_")}:`;
}

/**
 * Like `JSON.stringify`, but writes a `bigint` with all its digits. Throws a `RangeError` for NaN
 * and infinity, and for a `long` of a signature that JavaScript may have rounded.
 */
export function stringify(body: unknown): string | undefined {
  const rounded = longs((body ?? {}) as TypedRequest).map(findRounded);
  const first = rounded.find((value) => value !== undefined);
  if (first !== undefined) {
    throw new RangeError(
      `the long ${first} may have been rounded; pass a bigint, and read JSON with parseJson`,
    );
  }

  let mark: string | undefined;
  const text = JSON.stringify(body, function (this: Record<string, unknown>, name, value: unknown) {
    // Many applications define `BigInt.prototype.toJSON`, which has already changed `value`.
    const original = typeof value === "bigint" ? value : this[name];
    if (typeof original === "bigint") {
      mark ??= randomMark();
      return `${mark}${original}`;
    }
    if (typeof value === "number" && !Number.isFinite(value)) {
      throw new RangeError(`${name}: JSON cannot represent ${value}`);
    }
    return value;
  });
  return mark ? text.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : text;
}

interface TypedRequest {
  signature?: { parameters?: { type: string }[]; returns?: string; methods?: unknown };
  result_argument?: number;
  tests?: { arguments?: unknown[]; returns?: unknown }[];
  custom_tests?: TypedRequest["tests"];
}

/** Returns the values that hold longs. Only a signature tells them from floating-point numbers. */
function longs({ signature, result_argument, tests, custom_tests }: TypedRequest): unknown[] {
  if (!signature) {
    return [];
  }
  const types = Array.from(signature.parameters ?? [], (parameter) => parameter?.type);
  const result = types[result_argument ?? -1] ?? signature.returns;
  const keys = ["constructor", "methods", "parameters", "type", "returns"];
  return [tests, custom_tests].flat().flatMap((test) => {
    if (signature.methods) {
      return isLong(JSON.stringify(signature, keys)) ? [test?.arguments, test?.returns] : [];
    }
    const values = types.map((type, place) => (isLong(type) ? test?.arguments?.[place] : null));
    return [values, isLong(result) ? test?.returns : null];
  });
}

function isLong(type = ""): boolean {
  return /\blong\b/i.test(type) && !/double|float/i.test(type);
}

function findRounded(value: unknown): number | undefined {
  if (typeof value === "object" && value !== null) {
    return Object.values(value)
      .map(findRounded)
      .find((item) => item !== undefined);
  }
  const isUnsafe =
    typeof value === "number" && Number.isInteger(value) && !Number.isSafeInteger(value);
  return isUnsafe ? value : undefined;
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

/** Reads a response. Its long integers can be sent again, because each is a `bigint`. */
export function parse<T>(text: string): T {
  try {
    return parseJson<T>(text || "null");
  } catch {
    throw new ClusterError(`the response is not JSON: ${text.slice(0, 200)}`);
  }
}
