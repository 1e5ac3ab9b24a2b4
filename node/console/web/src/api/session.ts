/** The token of this browser tab, and what its bearer may do. */
import { computed, signal } from "@preact/signals";

import type { components } from "./schema";

export type Rights = components["schemas"]["Rights"];

/** Key in the session storage. The page `/docs` reads it, too. */
const KEY = "quorun.token";

const token = signal(sessionStorage.getItem(KEY) ?? "");

/** Rights of the user: undefined before they are known, null if a token is needed. */
export const rights = signal<Rights | null | undefined>(undefined);
export const maySubmit = computed(() => rights.value?.role === "submit" || isAdmin.value);
export const isAdmin = computed(() => rights.value?.role === "admin");
/** Returns whether something belongs to the user. */
export const isOwner = (owner: string | null): boolean => owner === (rights.value?.name ?? null);
/** Returns whether the token can use a part of the API. */
export const hasScope = (scope: components["schemas"]["Scope"]): boolean =>
  rights.value?.scopes?.includes(scope) ?? true;
/** True with a temporary token. It has the name of an owner, but few of its rights. */
export const isEndUser = computed(() => rights.value?.end_user !== undefined);
/** True if the token can do more than run programs for one end user. */
export const mayManage = computed(() => maySubmit.value && !isEndUser.value);
export const mayEditProblems = computed(() => mayManage.value && hasScope("problems"));
/** True if the cluster has tokens. */
export const hasTokens = computed(() => rights.value?.name !== null);

/** Returns the `Authorization` header, or an empty text without a token. */
export function authorization(): string {
  return token.value && `Bearer ${token.value}`;
}

/** Returns the WebSocket subprotocols that carry the token. */
export function tokenProtocols(): string[] {
  return token.value ? [`quorun.bearer.${token.value}`] : [];
}

/** Uses another token, or none if it is empty. The rights have to be read again. */
export function setToken(text: string): void {
  token.value = text;
  if (text) {
    sessionStorage.setItem(KEY, text);
  } else {
    sessionStorage.removeItem(KEY);
  }
}

let isRotating = false;

/**
 * Continues with the successor of the user's token. Until it arrives, a rejected request does not
 * sign the user out, who would then never see the new token.
 */
export async function replaceToken(
  rotation: Promise<{ id: string; token?: string }>,
  isRefusal: (error: unknown) => boolean,
): Promise<void> {
  isRotating = true;
  const successor = await rotation.catch((error: unknown) => {
    // Without a response, the user's next try can still fetch the new token.
    isRotating = !isRefusal(error);
    throw error;
  });
  isRotating = false;
  setToken(successor.token ?? "");
  rights.value = rights.value && { ...rights.value, id: successor.id };
}

/** Asks for a new token because the cluster has rejected this `Authorization` header. */
export function signedOut(rejected: string): void {
  // The answer may belong to a former token.
  if (rejected === authorization() && !isRotating) {
    rights.value = null;
  }
}
