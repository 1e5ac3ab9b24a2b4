import { api, data, type Job } from "./client";
import { isEndUser } from "./session";

/** Reads a job with its cases and its request. Of the request, an end user gets only the program. */
export function readJob(id: string, signal: AbortSignal): Promise<Job> {
  const include = ["tests", isEndUser.value ? "source" : "submission"] as const;
  const params = { path: { id }, query: { include: [...include] } };
  return data(api.GET("/v1/jobs/{id}", { params, signal }));
}
