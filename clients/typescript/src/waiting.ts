/** The two ways to wait for the end of a job: asking for it, and following its events. */
import { ClusterError, JobError } from "./errors.js";
import { parse } from "./json.js";
import type { Job, JobEvent } from "./results.js";
import { Retries, segment, type Transport } from "./transport.js";

/** Time for which a node holds a request for an unfinished job. */
export const WAIT_MS = 10_000;
const EVENTS = ["state", "output", "test", "replaced", "finished"];

/** Throws if a finished job says nothing about its program. Invalid custom input is a result. */
export function requireVerdict<T extends Job>(job: T): T {
  if (job.cause?.reason === "invalid_input") {
    return job;
  }
  if (job.verdict === "internal_error" || job.verdict === "cancelled") {
    const reason = job.message ? `: ${job.message}` : "";
    throw new JobError(`job ${job.id} has the verdict ${job.verdict}${reason}`, job);
  }
  return job;
}

/** Makes a first request with the given query, and asks for its job until that has finished. */
export async function finish(
  transport: Transport,
  first: (query: string) => Promise<Job>,
  signal?: AbortSignal,
): Promise<Job> {
  const deadline = performance.now() + transport.timeoutMs;
  const query = (ms: number): string => `?wait=${Math.ceil(Math.min(WAIT_MS, ms)) / 1000}`;
  let job = await first(query(transport.timeoutMs));
  while (job.state !== "finished") {
    const leftMs = deadline - performance.now();
    if (leftMs <= 0) {
      const reason = job.waiting_for ? `; it waits for ${job.waiting_for}` : "";
      throw new JobError(
        `job ${job.id} is still ${job.state} after ${transport.timeoutMs / 1000} s${reason}`,
        job,
      );
    }
    job = await transport.json("GET", `/v1/jobs/${job.id}${query(leftMs)}`, undefined, { signal });
  }
  return requireVerdict(job);
}

/** Yields the fields of each server-sent event. */
async function* fieldsOf(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Record<string, string>> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of chunks) {
    const blocks = (rest + decoder.decode(chunk, { stream: true })).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      yield Object.fromEntries(block.split("\n").map((line) => line.split(/: ?(.*)/s)));
    }
  }
}

/** Yields the events of a job, and continues at another node when the stream breaks. */
export async function* follow(
  transport: Transport,
  id: string,
  signal?: AbortSignal,
): AsyncGenerator<JobEvent> {
  const path = `/v1/jobs/${segment(id)}/events`;
  const retries = new Retries(transport, `GET ${path}`, signal);
  const headers: Record<string, string> = {};
  for (;;) {
    const node = transport.nextNode();
    try {
      const chunks = transport.send("GET", node.url + path, { headers, signal });
      for await (const fields of fieldsOf(chunks)) {
        if (fields.event === "error") {
          throw new Error(fields.data);
        }
        retries.reset();
        if (fields.id) {
          headers["Last-Event-ID"] = fields.id;
        }
        if (EVENTS.includes(fields.event)) {
          const event = { ...parse<object>(fields.data), type: fields.event } as JobEvent;
          if (event.type === "finished") {
            yield requireVerdict(event);
            return;
          }
          if (event.type === "output" && event.base64) {
            const bytes = Uint8Array.from(atob(event.base64), (byte) => byte.charCodeAt(0));
            event.text = new TextDecoder().decode(bytes);
          }
          yield event;
        }
        if (performance.now() > retries.deadline) {
          throw new ClusterError(
            `job ${id} has not finished within ${transport.timeoutMs / 1000} s`,
          );
        }
      }
      throw new Error("the stream has ended before the job");
    } catch (error) {
      await retries.after(node, error as Error);
    }
  }
}
