/** Requests that move on to another node when one fails. */
import { ClusterError, QuorunError, RequestError } from "./errors.js";
import { parse, stringify } from "./json.js";
import type { Abortable, Precondition } from "./options.js";
import { process } from "./runtime.js";
import { TokenCache, type TokenSource } from "./token.js";

/** Silence after which a node counts as failed. Streams have a comment every 15 s. */
export const SILENCE_MS = 25_000;
/** Slowest upload that is waited for, because `fetch` does not report its progress. */
const BYTES_PER_MS = 100;
/** Time for which other nodes are preferred to one that has failed. */
const AVOID_MS = 10_000;

export interface ClientOptions {
  /** QUORUN_TOKEN by default. */
  token?: TokenSource;
  /** Longest wait for a job or for a busy cluster; 3600 by default. */
  timeout_s?: number;
  /** Longest time in which all nodes fail; 60 by default. */
  retry_s?: number;
}

export type Content = string | Uint8Array | Blob;

export interface Node {
  url: string;
  avoidUntil: number;
}

interface Call extends Abortable {
  body?: Content;
  headers?: Record<string, string>;
  /** Node of the first try. */
  first?: Node;
}

type JsonCall = Pick<Call, "signal" | "first"> & Precondition & { key?: string };

/** An answer after which the request may be repeated. */
export class Refusal extends Error {
  constructor(
    message: string,
    readonly pauseMs: number,
    readonly busy: boolean,
  ) {
    super(message);
  }
}

/** Escapes a name for use in a path. */
export function segment(name: string): string {
  if (["", ".", ".."].includes(name)) {
    throw new RangeError(`"${name}" is not a valid name`);
  }
  return encodeURIComponent(name);
}

/** Writes a query. Lists get commas between their items. */
export function queryOf(parameters: object): URLSearchParams {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (name === "label" && Array.isArray(value)) {
      // A label can contain commas, which separate the items of other lists.
      value.forEach((label) => query.append(name, label));
    } else if (value !== undefined) {
      query.append(name, value);
    }
  }
  return query;
}

/** Returns an idempotency key. Pages without HTTPS have no `crypto.randomUUID`. */
export function randomKey(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join("-");
}

async function errorOf(response: Response): Promise<Error> {
  const { status, headers } = response;
  const text = await response.text();
  const isDocument = headers.get("Content-Type")?.startsWith("application/problem+json");
  const error = new RequestError(status, isDocument ? parse(text) : { detail: text.slice(0, 200) });
  const busy = status === 429 || error.type === "session-busy";
  const pauseMs = 1000 * Number(headers.get("Retry-After")) || 0;
  return busy || status >= 500 || status === 408
    ? new Refusal(error.message, pauseMs, busy)
    : error;
}

export class Transport {
  readonly timeoutMs: number;
  readonly retryMs: number;
  readonly nodes: Node[];
  readonly token: TokenCache;
  private turn = 0;

  constructor(urls: string | readonly string[] | undefined, options: ClientOptions) {
    urls ??= process?.env.QUORUN_URL ?? "";
    this.nodes = (typeof urls === "string" ? urls.split(",") : urls)
      .map((url) => ({ url: url.trim().replace(/\/$/, ""), avoidUntil: 0 }))
      .filter(({ url }) => url);
    if (this.nodes.length === 0) {
      throw new RangeError("no node URL was given: pass the URLs of the nodes, or set QUORUN_URL");
    }
    for (const { url } of this.nodes) {
      if (!/^https?:\/\//.test(url) || !URL.canParse(url)) {
        throw new RangeError(`"${url}" is not an address such as http://HOST:PORT`);
      }
    }
    this.token = new TokenCache(options.token ?? process?.env.QUORUN_TOKEN ?? "");
    this.timeoutMs = 1000 * (options.timeout_s ?? 3600);
    this.retryMs = 1000 * (options.retry_s ?? 60);
  }

  /** Takes the nodes in turn. If all have failed recently, returns the one that failed first. */
  nextNode(): Node {
    const good = this.nodes.filter((node) => node.avoidUntil <= performance.now());
    return (
      good[this.turn++ % good.length] ??
      this.nodes.reduce((a, b) => (a.avoidUntil <= b.avoidUntil ? a : b))
    );
  }

  /** Sends a request to one node, and yields the pieces of a successful answer. */
  async *send(method: string, url: string, call: Call): AsyncGenerator<Uint8Array> {
    const connection = new AbortController();
    const inTime = <T>(step: Promise<T>, ms = SILENCE_MS): Promise<T> => {
      const timer = setTimeout(() => connection.abort(new Error("the node timed out")), ms);
      return step.finally(() => clearTimeout(timer));
    };
    const size = call.body instanceof Blob ? call.body.size : (call.body?.length ?? 0);
    const sendWith = (token: string): Promise<Response> => {
      const request = fetch(url, {
        method,
        body: call.body as RequestInit["body"],
        headers: { ...(token && { Authorization: `Bearer ${token}` }), ...call.headers },
        signal: call.signal ? AbortSignal.any([call.signal, connection.signal]) : connection.signal,
        redirect: "manual",
      });
      return inTime(request, SILENCE_MS + size / BYTES_PER_MS);
    };
    try {
      const token = await this.token.get();
      let response = await sendWith(token);
      if (response.status === 401 && (await this.token.renew(token))) {
        response = await sendWith(await this.token.get());
      }
      if (!response.ok) {
        throw await inTime(errorOf(response));
      }
      const reader = response.body?.getReader();
      while (reader) {
        const { done, value } = await inTime(reader.read());
        if (done) {
          return;
        }
        yield value;
      }
    } finally {
      connection.abort();
    }
  }

  async bytes(method: string, path: string, call: Call = {}): Promise<Uint8Array> {
    return (await this.exchange(method, path, call))[1];
  }

  /** Returns the node that has answered, and its answer. */
  private async exchange(method: string, path: string, call: Call): Promise<[Node, Uint8Array]> {
    const retries = new Retries(this, `${method} ${path}`, call.signal);
    for (let repeated = false; ; repeated = true) {
      const node = (!repeated && call.first) || this.nextNode();
      try {
        const chunks = [];
        for await (const chunk of this.send(method, node.url + path, call)) {
          chunks.push(chunk as BlobPart);
        }
        return [node, new Uint8Array(await new Blob(chunks).arrayBuffer())];
      } catch (error) {
        if (
          repeated &&
          method === "DELETE" &&
          error instanceof RequestError &&
          error.status === 404
        ) {
          return [node, new Uint8Array()]; // the try whose answer was lost has removed it
        }
        await retries.after(node, error as Error);
      }
    }
  }

  async json<T>(method: string, path: string, body?: unknown, options: JsonCall = {}): Promise<T> {
    return (await this.exchangeJson<T>(method, path, body, options))[1];
  }

  async exchangeJson<T>(
    method: string,
    path: string,
    body: unknown,
    { key, signal, first, ifMatch, ifNoneMatch }: JsonCall,
  ): Promise<[Node, T]> {
    const headers = new Headers({ "Content-Type": "application/json" });
    if (method !== "GET") {
      headers.set("Idempotency-Key", key ?? randomKey());
    }
    if (ifMatch !== undefined) {
      headers.set("If-Match", ifMatch);
    }
    if (ifNoneMatch !== undefined) {
      headers.set("If-None-Match", ifNoneMatch);
    }
    const call = { body: stringify(body), headers: Object.fromEntries(headers), signal, first };
    const [node, answer] = await this.exchange(method, path, call);
    return [node, parse(new TextDecoder().decode(answer))];
  }
}

/** The failures of one request, and the pauses between its tries. */
export class Retries {
  readonly deadline: number;
  private readonly failures = new Map<string, string>();
  private failingSince = Infinity;
  private tries = 0;

  constructor(
    private readonly transport: Transport,
    private readonly request: string,
    private readonly signal?: AbortSignal,
  ) {
    this.deadline = performance.now() + transport.timeoutMs;
  }

  reset(): void {
    this.failingSince = Infinity;
    this.tries = 0;
  }

  /** Waits until the next try is due, or throws if there is to be none. */
  async after(node: Node, error: Error): Promise<void> {
    this.signal?.throwIfAborted();
    if (error instanceof QuorunError) {
      throw error;
    }
    const now = performance.now();
    const refusal = error instanceof Refusal ? error : undefined;
    this.failures.set(node.url, `${node.url}: ${error.cause ?? error.message}`);
    node.avoidUntil = now + AVOID_MS;
    // A busy cluster works, so it gets the whole timeout.
    this.failingSince = refusal?.busy ? Infinity : Math.min(this.failingSince, now);
    const backoffMs = Math.min(25 * 2 ** this.tries++, 1000) * (1 + Math.random());
    const pauseMs = (refusal?.pauseMs ?? 0) + backoffMs;
    if (now + pauseMs > Math.min(this.deadline, this.failingSince + this.transport.retryMs)) {
      throw new ClusterError(`${this.request} failed: ${[...this.failures.values()].join("; ")}`);
    }
    await sleep(pauseMs, this.signal);
  }
}

/** Waits for this time or for the signal. */
function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(wake, ms);
    signal?.addEventListener("abort", wake);
    function wake(): void {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    }
  });
}
