/**
 * Names of the files that were uploaded with this browser. The cluster knows a file only by its
 * hash.
 */
import { signal } from "@preact/signals";

import { store } from "../storage";

const KEY = "quorun.names";
/** Number of names that are kept. */
const MOST = 2_000;

function stored(): [string, string][] {
  try {
    const pairs = JSON.parse(localStorage.getItem(KEY) ?? "[]") as unknown[];
    return pairs.filter(
      (pair): pair is [string, string] =>
        Array.isArray(pair) && pair.length === 2 && pair.every((text) => typeof text === "string"),
    );
  } catch {
    return [];
  }
}

/** Names by hash, the latest one last. */
export const names = signal<ReadonlyMap<string, string>>(new Map(stored()));

export function setName(sha256: string, name: string): void {
  const others = [...names.value].filter(([known]) => known !== sha256);
  const pairs = [...others, [sha256, name] as const].slice(-MOST);
  names.value = new Map(pairs);
  store(KEY, pairs, [localStorage]);
}
