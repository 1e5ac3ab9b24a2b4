/** JSON as text, in which no number is rounded, and merge patches (RFC 7396). */

export type JsonObject = Record<string, unknown>;

declare global {
  /** Older browsers lack both. */
  interface JSON {
    rawJSON?: (text: string) => unknown;
    isRawJSON?: (value: unknown) => boolean;
  }
}

export function isObject(value: unknown): value is JsonObject {
  return (
    typeof value === "object" && value !== null && !Array.isArray(value) && !JSON.isRawJSON?.(value)
  );
}

/** Returns the value of a text, or undefined if it is not JSON. */
export function parseJson(text: string, revive?: typeof keepDigits): unknown {
  try {
    return JSON.parse(text, revive);
  } catch {
    return undefined;
  }
}

/** Reviver after which `JSON.stringify` writes a large number as it was read. It never rounds. */
export function keepDigits(_name: string, value: unknown, context?: { source: string }): unknown {
  if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) {
    return value;
  }
  if (!context || !JSON.rawJSON) {
    throw new RangeError(`${value} may have been rounded`);
  }
  return JSON.rawJSON(context.source);
}

/** Returns the items of a list as they are written, or undefined if the text is no whole list. */
export function itemsOf(json: string): string[] | undefined {
  if (!Array.isArray(parseJson(json))) {
    return undefined;
  }

  const items = [];
  let start = json.indexOf("[") + 1;
  let depth = 0;
  let isInString = false;
  // An escaped character is one token, so that it does not end its string.
  for (const { 0: token, index } of json.matchAll(/\\.|["[\]{},]/g)) {
    if (token === '"') {
      isInString = !isInString;
    } else if (!isInString) {
      depth += Number("[{".includes(token)) - Number("]}".includes(token));
      if (depth === 0 || (depth === 1 && token === ",")) {
        items.push(json.slice(start, index).trim());
        start = index + 1;
      }
    }
  }
  return items.filter((item) => item !== "");
}

/** Returns whether the API takes a value like a missing field. */
export function isUnset(value: unknown): boolean {
  return typeof value === "object" ? Object.keys(value ?? {}).length === 0 : value === undefined;
}

/** Returns the patch that turns one request into another. */
export function patchBetween(from: JsonObject, to: JsonObject): JsonObject {
  const patch: JsonObject = {};
  for (const name of Object.keys({ ...to, ...from })) {
    const before = from[name];
    const after = to[name];
    if (isObject(before) && isObject(after)) {
      const inner = patchBetween(before, after);
      if (!isUnset(inner)) {
        patch[name] = inner;
      }
    } else if (JSON.stringify(before) !== JSON.stringify(after)) {
      if (!isUnset(before) || !isUnset(after)) {
        patch[name] = after ?? null;
      }
    }
  }
  return patch;
}

/** Returns an object with the fields of a patch, in which null removes a field. */
export function patched<T extends JsonObject>(target: T, patch: JsonObject): T {
  const fields = new Map<string, unknown>(Object.entries(target));
  for (const [name, value] of Object.entries(patch)) {
    const before = fields.get(name);
    if (value === null) {
      fields.delete(name);
    } else {
      fields.set(name, isObject(value) ? patched(isObject(before) ? before : {}, value) : value);
    }
  }
  return Object.fromEntries(fields) as T;
}
