/** What the browser keeps for its user. All tabs share it, and the next user sees nothing of it. */
import { computed, signal, type ReadonlySignal, type Signal } from "@preact/signals";

import { rights, type Rights } from "./api/session";
import { parseJson } from "./json";

const PREFIX = "quorun.";
const USER_KEY = "quorun.user";
const SPARED = ["quorun.token", "quorun.theme"];
const storages = [sessionStorage, localStorage];

/** The end users of one owner are different people. */
const userOf = ({ name, end_user: endUser }: Rights): string =>
  [name, endUser].filter(Boolean).join("/");

/**
 * Assigns the storages to a user, and removes what another one has left. Returns true in that
 * case: the page may have read it, and must be loaded again.
 */
export function claimStorage(bearer: Rights | null): boolean {
  const user = bearer ? userOf(bearer) : "";
  const foreign = storages.filter((storage) => (storage.getItem(USER_KEY) ?? user) !== user);
  for (const storage of foreign) {
    Object.keys(storage)
      .filter((key) => key.startsWith(PREFIX) && !SPARED.includes(key))
      .forEach((key) => storage.removeItem(key));
  }
  storages.forEach((storage) => write(storage, USER_KEY, user));
  return foreign.length > 0;
}

/** Keys whose values only this page knows, because the browser has no room for them. */
const unsaved = signal<readonly string[]>([]);
export const isFull = computed(() => unsaved.value.length > 0);
addEventListener("beforeunload", (event) => isFull.value && event.preventDefault());

const shared = new Map<string, Signal<string | null>>();
addEventListener("storage", ({ key, newValue, storageArea }) => {
  const text = shared.get(key?.slice(PREFIX.length) ?? "");
  // The texts of another user do not concern this tab.
  if (text && storageArea === localStorage && isClaimed(localStorage)) {
    text.value = newValue;
  }
});

function signalOf(key: string): Signal<string | null> {
  const text = shared.get(key) ?? signal(localStorage.getItem(PREFIX + key));
  shared.set(key, text);
  return text;
}

/** Returns the JSON of a key, which changes with the writes of all tabs. */
export const sharedText: (key: string) => ReadonlySignal<string | null> = signalOf;

export function stored(key: string): unknown {
  return parseJson(signalOf(key).value ?? "");
}

/** Stores a value for all tabs. `undefined` removes it. */
export function store(key: string, value: unknown): void {
  const text = JSON.stringify(value) ?? null;
  const isSaved = !isClaimed(localStorage) || write(localStorage, PREFIX + key, text);
  if (isSaved === unsaved.value.includes(key)) {
    unsaved.value = isSaved ? unsaved.value.filter((own) => own !== key) : [...unsaved.value, key];
  }
  signalOf(key).value = text;
}

/** Removes all keys that begin with a text, and uses the room for the values that lack it. */
export function makeRoom(beginning: string): void {
  const saved = Object.keys(localStorage).map((key) => key.slice(PREFIX.length));
  const removed = [...saved, ...unsaved.value].filter((key) => key.startsWith(beginning));
  removed.forEach((key) => store(key, undefined));
  unsaved.value.forEach((key) => store(key, stored(key)));
}

export function tabText(key: string): string | null {
  return sessionStorage.getItem(PREFIX + key);
}

/** Stores a text for this tab. Without room, no older text stays in its place. */
export function storeInTab(key: string, text: string | null): void {
  if (isClaimed(sessionStorage) && !write(sessionStorage, PREFIX + key, text)) {
    sessionStorage.removeItem(PREFIX + key);
  }
}

/** Returns false after another user has signed in. */
function isClaimed(storage: Storage): boolean {
  const bearer = rights.peek();
  const user = bearer ? userOf(bearer) : sessionStorage.getItem(USER_KEY);
  return (storage.getItem(USER_KEY) ?? user) === user;
}

/** Returns false if the storage is full. */
function write(storage: Storage, key: string, text: string | null): boolean {
  try {
    if (text === null) {
      storage.removeItem(key);
    } else {
      storage.setItem(key, text);
    }
    return true;
  } catch {
    return false;
  }
}
