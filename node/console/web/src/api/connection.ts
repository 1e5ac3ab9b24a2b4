/**
 * Connection to the cluster. Every node answers every request, so a request that one node does not
 * answer is sent to the next one. Writes have an idempotency key, so a repetition does no harm.
 */
import { signal } from "@preact/signals";

/** Time after which a request without any answer fails, in milliseconds. */
const PATIENCE = 30_000;
/** Time within which a node has to begin its answer, in milliseconds. */
const SILENCE = 10_000;
/** The same for a write, which can wait for other nodes or a sandbox. */
const WRITE_SILENCE = 25_000;
/** Time without an answer from any node after which the user learns about it, in milliseconds. */
const NOTICE = 2_500;
const SHORTEST_PAUSE = 100;
const LONGEST_PAUSE = 2_000;
/** Answers that another node, or the same one later, can replace by a better one. */
const TEMPORARY = [429, 502, 503, 504];
export const isTemporary = (status: number): boolean => TEMPORARY.includes(status);

const home = new URL("./", document.baseURI);
let nodes: URL[] = [home];

/** True while no node answers. */
export const offline = signal(false);

/** Returns whether the name is reached only from this host. */
export function isLoopback(host: string): boolean {
  return /^(localhost|127\..*|\[::1\])$/.test(host);
}

/** Returns whether this page was loaded from the node with this address. */
export function isHome(http: string | null): boolean {
  if (!http) {
    return false;
  }
  const url = new URL(`${location.protocol}//${http}/`);
  const isLocal = isLoopback(url.hostname) && isLoopback(location.hostname);
  return url.port === location.port && (isLocal || url.hostname === location.hostname);
}

/**
 * Opens the page at another node. After its own was removed from the cluster, the others no longer
 * answer this page.
 */
export function leaveHome(): void {
  const other = nodes.find(({ href }) => href !== home.href);
  if (other) {
    location.assign(new URL(location.hash, other));
  }
}

/** Loads the page again, from a node that answers. */
export function reload(): void {
  if (currentNode().href === home.href) {
    location.reload();
  } else {
    location.assign(new URL(location.hash, currentNode()));
  }
}

/** Sets the addresses of the other nodes. */
export function setOtherNodes(urls: URL[]): void {
  const current = nodes[0] ?? home;
  const all = [current, home, ...urls];
  nodes = all.filter((url, n) => all.findIndex((other) => other.href === url.href) === n);
}

/** Continues with the next node. */
export function leaveNode(failed: URL): void {
  const [current, ...others] = nodes;
  // Another request may have left the node already.
  if (current && current.href === failed.href) {
    nodes = [...others, current];
  }
}

/** Address of the node that is asked at present. */
export function currentNode(): URL {
  return nodes[0] ?? home;
}

export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const timer = setTimeout(done, ms);
    function done(): void {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      if (signal?.aborted) {
        reject(signal.reason as Error);
      } else {
        resolve();
      }
    }
    signal?.addEventListener("abort", done);
  });
}

/** Returns whether the node that served the page answers. */
export async function isHomeAlive(): Promise<boolean> {
  const response = await once(home, { cache: "no-store" }).catch(() => undefined);
  return response?.ok ?? false;
}

/** Key of the time at which the page was loaded again because a part was missing. */
const RELOADED = "quorun.reloaded";
/** Least time between two such reloads, in milliseconds. */
const RELOAD_PAUSE = 10_000;

/**
 * Loads a part of the console.
 *
 * If the node that served the page is gone or has another version by now, the page is loaded again
 * as soon as that node answers. The program and its job survive this.
 */
export async function load<T>(part: () => Promise<T>): Promise<T> {
  try {
    return await part();
  } catch (error) {
    if (Date.now() - Number(sessionStorage.getItem(RELOADED)) < RELOAD_PAUSE) {
      throw error;
    }
    while (!(await isHomeAlive())) {
      await sleep(LONGEST_PAUSE);
    }
    sessionStorage.setItem(RELOADED, String(Date.now()));
    location.reload();
    throw error;
  }
}

/** Sends a request once. Fails if the node does not begin its answer in time. */
async function once(url: URL, init: RequestInit): Promise<Response> {
  const silence = new AbortController();
  const limit = (init.method ?? "GET") === "GET" ? SILENCE : WRITE_SILENCE;
  const timer = setTimeout(() => silence.abort(new Error("The node does not answer")), limit);
  const signals = init.signal ? [init.signal, silence.signal] : [silence.signal];
  try {
    return await fetch(url, { ...init, signal: AbortSignal.any(signals) });
  } finally {
    clearTimeout(timer);
  }
}

export interface CallOptions extends RequestInit {
  /** Time after which the last answer or error is returned, in milliseconds. */
  patience?: number;
}

/**
 * Sends a request to a node, and to the others while the answer is a temporary error. `path` is
 * relative to the address of a node.
 */
export async function call(path: string, options: CallOptions = {}): Promise<Response> {
  const { patience = PATIENCE, ...init } = options;
  const began = Date.now();
  let pause = SHORTEST_PAUSE;
  for (let tries = 1; ; tries += 1) {
    const node = currentNode();
    let outcome: Response | Error;
    try {
      outcome = await once(new URL(path, node), init);
    } catch (error) {
      init.signal?.throwIfAborted();
      outcome = error as Error;
    }
    const failed = outcome instanceof Error;
    if (outcome instanceof Response && !isTemporary(outcome.status)) {
      offline.value = false;
      // The response to an earlier try may have been lost after the deletion.
      const isDeleted = init.method === "DELETE" && outcome.status === 404 && tries > 1;
      return isDeleted ? new Response(null, { status: 204 }) : outcome;
    }
    const waited = Date.now() - began;
    if (failed && waited > NOTICE) {
      offline.value = true;
    }
    if (waited > patience) {
      if (outcome instanceof Error) {
        throw outcome;
      }
      return outcome;
    }
    leaveNode(node);
    // All nodes are tried without a pause first.
    if (tries >= nodes.length) {
      const asked = outcome instanceof Response ? Number(outcome.headers.get("retry-after")) : 0;
      await sleep(Math.max(pause, Math.min(asked * 1000, LONGEST_PAUSE)), init.signal ?? undefined);
      pause = Math.min(pause * 2, LONGEST_PAUSE);
    }
  }
}
