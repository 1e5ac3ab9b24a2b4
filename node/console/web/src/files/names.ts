/**
 * Names of the files that were uploaded with this browser. The cluster knows a file only by its
 * hash.
 */
import { computed } from "@preact/signals";

import { store, stored } from "../storage";

const KEY = "names";
/** Number of names that are kept. */
const MOST = 2_000;

const isPair = (pair: unknown): pair is [string, string] =>
  Array.isArray(pair) && pair.length === 2 && pair.every((text) => typeof text === "string");

/** Names by hash, the latest one last. */
export const names = computed<ReadonlyMap<string, string>>(() => {
  const pairs = stored(KEY);
  return new Map(Array.isArray(pairs) ? pairs.filter(isPair) : []);
});

export function setName(sha256: string, name: string): void {
  const others = [...names.value].filter(([known]) => known !== sha256);
  store(KEY, [...others, [sha256, name]].slice(-MOST));
}

export const shortHash = (sha256: string): string => sha256.slice(0, 12);
export const nameOf = (sha256: string): string => names.value.get(sha256) ?? shortHash(sha256);
