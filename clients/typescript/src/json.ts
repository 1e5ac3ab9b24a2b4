import { ClusterError } from "./errors.js";

/** Writes a request. Plain `JSON.stringify` would turn an expected NaN into null. */
export function stringify(body: unknown): string | undefined {
  return JSON.stringify(body, (name, value: unknown) => {
    if (typeof value === "number" && !Number.isFinite(value)) {
      throw new RangeError(`${name}: JSON cannot represent ${value}`);
    }
    return value;
  });
}

export function parse<T>(text: string): T {
  try {
    return JSON.parse(text || "null");
  } catch {
    throw new ClusterError(`the response is not JSON: ${text.slice(0, 200)}`);
  }
}
