/** What the browser keeps for its user. The next user sees nothing of it. */
import { rights, type Rights } from "./api/session";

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
      .filter((key) => key.startsWith("quorun.") && !SPARED.includes(key))
      .forEach((key) => storage.removeItem(key));
  }
  storages.forEach((storage) => write(storage, USER_KEY, user));
  return foreign.length > 0;
}

/** Returns the value of this tab. A new tab begins with the latest one. */
export function stored(key: string): unknown {
  const text = sessionStorage.getItem(key) ?? localStorage.getItem(key);
  try {
    return text ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

/** Stores a value, except where another user has signed in meanwhile. */
export function store(key: string, value: unknown, targets = storages): void {
  for (const storage of targets) {
    if (rights.value && storage.getItem(USER_KEY) === userOf(rights.value)) {
      write(storage, key, JSON.stringify(value));
    }
  }
}

function write(storage: Storage, key: string, text: string): void {
  try {
    storage.setItem(key, text);
  } catch {
    // The storage is full. The value is known until the page is closed.
  }
}
