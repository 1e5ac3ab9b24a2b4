/** Typed client of the API, generated from its OpenAPI document. */
import createClient from "openapi-fetch";

import { call, isTemporary } from "./connection";
import { ApiError } from "./errors";
import type { components, paths } from "./schema";
import { authorization, signedOut } from "./session";

type Schemas = components["schemas"];
export type Cluster = Schemas["Cluster"];
export type ClusterNode = Schemas["ClusterNode"];
export type Job = Schemas["Job"];
export type JobState = Schemas["JobState"];
export type JobSummary = Schemas["JobSummary"];
export type Language = Schemas["Language"];
export type OutputFile = Schemas["OutputFile"];
export type PathEntry = Schemas["PathEntry"];
export type Priority = Schemas["Priority"];
export type Problem = Schemas["Problem"];
export type ProblemContent = Schemas["ProblemContent"];
export type Processes = Schemas["SessionProcesses"];
export type RejudgedJob = Schemas["RejudgedJob"];
export type Rejudging = Schemas["Rejudging"];
export type Results = Schemas["Results"];
export type Scope = Schemas["Scope"];
export type Session = Schemas["Session"];
export type SessionRun = Schemas["SessionRun"];
export type StoredFile = Schemas["StoredFile"];
export type StoredProblem = Schemas["StoredProblem"];
export type Submission = Schemas["Submission"];
export type SubmissionRecord = Schemas["SubmissionRecord"];
export type TestCase = Schemas["TestCase"];
export type TestResult = Schemas["TestResult"];
export type Token = Schemas["Token"];
export type Usage = Schemas["Usage"];
export type UsageList = Schemas["UsageList"];
export type Verdict = Schemas["Verdict"];

/** Sends a request with the token of the session. `path` is relative to the address of a node. */
export async function ask(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  const bearer = authorization();
  if (bearer) {
    headers.set("authorization", bearer);
  }
  const response = await call(path, { ...init, headers });
  if (response.status === 401) {
    signedOut(bearer);
  }
  return response;
}

/** Returns a random text. `crypto.randomUUID` does not exist in pages without TLS. */
function randomKey(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Time for which the user's next try is a repetition of a write, in milliseconds. */
const RETRY_TIME = 300_000;
/** The idempotency keys of the writes whose outcome is not known, by their requests. */
const unanswered = new Map<string, { key: string; until: number }>();

/** Sends a write. Until it has a final response, the same write gets the same idempotency key. */
async function askOnce(path: string, init: RequestInit & { body: string }): Promise<Response> {
  const request = `${init.method} ${path} ${init.body}`;
  const former = unanswered.get(request);
  const key = former && former.until > Date.now() ? former.key : randomKey();
  unanswered.set(request, { key, until: Date.now() + RETRY_TIME });
  const headers = new Headers(init.headers);
  headers.set("idempotency-key", key);

  const response = await ask(path, { ...init, headers, body: init.body || null });
  const text = await response.clone().text();
  // After lost attempts, only a new key begins again.
  if (!isTemporary(response.status) || text.includes(":attempts-lost")) {
    unanswered.delete(request);
  }
  return response;
}

const BASE = "http://node";

export const api = createClient<paths>({
  baseUrl: BASE,
  fetch: async (request) => {
    const { method, headers, signal, keepalive } = request;
    const path = request.url.slice(BASE.length + 1);
    const init = { method, headers, signal, keepalive };
    return method === "GET"
      ? ask(path, init)
      : askOnce(path, { ...init, body: await request.text() });
  },
});

/** Returns the data of an answer, or throws its error. */
export async function data<T>(
  answer: Promise<{ data?: T; error?: unknown; response: Response }>,
): Promise<T> {
  const { data: found, error, response } = await answer;
  if (response.ok) {
    return found as T;
  }
  const isProblem = typeof error === "object" && error !== null && "detail" in error;
  throw new ApiError(isProblem ? (error as Problem) : undefined, response.status);
}
