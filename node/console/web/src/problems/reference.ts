/** References to problems as submissions have them: `NAME`, or `OWNER/NAME` for that of another. */
import { api, data, type StoredProblem } from "../api/client";
import { isOwner } from "../api/session";
import { href } from "../route";

/** Time after which the Run page goes on without a problem, in milliseconds. */
const TIMEOUT = 60_000;

export function referenceOf({ name, owner }: StoredProblem): string {
  return isOwner(owner) || owner === null ? name : `${owner}/${name}`;
}

function parseReference(reference: string): { name: string; owner: string | null } {
  const [name = "", owner = null] = reference.split("/").reverse();
  return { name, owner };
}

export function problemLink(reference: string): string {
  const { name, owner } = parseReference(reference);
  return href(`problems/${name}`, { owner: owner ?? "" });
}

export function solveLink(reference: string): string {
  const { name, owner } = parseReference(reference);
  return href(`solve/${name}`, { owner: owner ?? "" });
}

/** Reads a problem, if that is possible. Otherwise a job for it says what is wrong. */
export function findProblem(reference: string): Promise<StoredProblem | undefined> {
  const { name, owner } = parseReference(reference);
  return readProblem(name, owner, AbortSignal.timeout(TIMEOUT)).catch(() => undefined);
}

/** Reads a problem with its content. Without an owner, it is the user's. */
export function readProblem(
  name: string,
  owner: string | null,
  signal: AbortSignal,
): Promise<StoredProblem> {
  const query = { include: "content" as const, ...(owner !== null && { owner }) };
  return data(api.GET("/v1/problems/{name}", { params: { path: { name }, query }, signal }));
}
