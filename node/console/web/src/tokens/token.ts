/** Properties of tokens that the list and its dialogs share. */
import type { Scope, Token } from "../api/client";
import { rights } from "../api/session";
import { texts } from "../texts";

export const SCOPES = Object.keys(texts.tokens.scopeNames) as Scope[];
/** Limits that a token can have both for itself and for each end user. */
export const LIMITS = ["max_jobs", "requests_per_s", "burst"] as const;

/** Returns whether the user is signed in with this token. */
export function isCurrent({ id }: Token): boolean {
  return id === rights.value?.id;
}

export function scopesOf({ scopes }: Token): string {
  const names = texts.tokens;
  return scopes.length === SCOPES.length
    ? names.allScopes
    : scopes.map((scope) => names.scopeNames[scope]).join(", ");
}

/** Returns an option of a list of expiry times. Its value is in seconds. */
export function inDays(days: number): [string, string] {
  return [String(days * 86_400), texts.tokens.inDays(days)];
}
