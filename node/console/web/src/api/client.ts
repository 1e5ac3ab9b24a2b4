/** Typed client of the API, generated from its OpenAPI document. */
import createClient from "openapi-fetch";

import { sentence } from "../format";
import { texts } from "../texts";
import { call } from "./connection";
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

const BASE = "http://node";

export const api = createClient<paths>({
  baseUrl: BASE,
  fetch: async (request) => {
    // A body that can be sent again has to be read first.
    const body = request.body ? await request.arrayBuffer() : null;
    const { method, headers, signal, keepalive } = request;
    return ask(request.url.slice(BASE.length + 1), { method, headers, signal, keepalive, body });
  },
});

/** An error that the API has explained. */
export class ApiError extends Error {
  readonly problem: Problem | undefined;

  constructor(problem: Problem | undefined, status: number) {
    super(problem ? sentence(problem.detail) : texts.errors.status(status));
    this.problem = problem;
  }
}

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

/** Returns the message of an error for the user. */
export function messageOf(error: unknown): string {
  return error instanceof ApiError ? error.message : texts.errors.noAnswer;
}
