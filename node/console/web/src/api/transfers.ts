/** Uploads and downloads of stored files. They go on while other pages are shown. */
import { signal } from "@preact/signals";

import { setName } from "../files/names";
import { texts } from "../texts";
import { ask, type Problem, type StoredFile } from "./client";
import { currentNode, isTemporary, leaveNode, sleep } from "./connection";
import { ApiError, messageOf, UserError } from "./errors";
import { authorization, signedOut } from "./session";

/** Number of nodes that are asked to store a file before its upload fails. */
const TRIES = 10;
const PAUSE = 1_000;
/** Time after which a saved file leaves the memory of the page, in milliseconds. */
const SAVED = 60_000;

export interface Transfer {
  id: number;
  name: string;
  /** Size of the file, and the part that was sent or received, in bytes. */
  size: number;
  done: number;
  /** Ends the transfer, and removes it from the list. */
  cancel: () => void;
}

/** Transfers under way. */
export const transfers = signal<readonly Transfer[]>([]);
let last = 0;

function change(id: number, part: Partial<Transfer>): void {
  transfers.value = transfers.value.map((one) => (one.id === id ? { ...one, ...part } : one));
}

function remove(id: number): void {
  transfers.value = transfers.value.filter((one) => one.id !== id);
}

type Progress = (done: number) => void;

/** Shows a transfer while it runs. Its error names the file. */
async function track<T>(
  { name, size }: { name: string; size: number },
  run: (progress: Progress, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  last += 1;
  const id = last;
  const stopping = new AbortController();
  const cancel = (): void => stopping.abort(new UserError(texts.storage.cancelled));
  transfers.value = [...transfers.value, { id, name, size, done: 0, cancel }];
  try {
    return await run((done) => change(id, { done }), stopping.signal);
  } catch (error) {
    throw new UserError(`${name}: ${messageOf(error)}`);
  } finally {
    remove(id);
  }
}

/** Sends a file to a node. The status is 0 if the node does not answer. */
function send(
  node: URL,
  file: File,
  progress: Progress,
  signal: AbortSignal,
): Promise<XMLHttpRequest> {
  return new Promise((resolve) => {
    // Only this interface tells how much was sent.
    const request = new XMLHttpRequest();
    const abort = (): void => request.abort();
    request.open("POST", new URL("v1/files", node));
    request.responseType = "json";
    request.setRequestHeader("content-type", "application/octet-stream");
    if (authorization()) {
      request.setRequestHeader("authorization", authorization());
    }
    request.upload.onprogress = ({ loaded }) => progress(loaded);
    request.onloadend = () => {
      signal.removeEventListener("abort", abort);
      resolve(request);
    };
    signal.addEventListener("abort", abort);
    request.send(file);
  });
}

/** Stores a file in the cluster. Its hash names it, so a repetition needs no idempotency key. */
export function upload(file: File): Promise<StoredFile> {
  return track(file, async (progress, signal) => {
    for (let tries = 1; ; tries += 1) {
      const node = currentNode();
      const bearer = authorization();
      const { status, response } = await send(node, file, progress, signal);
      signal.throwIfAborted();
      if (status === 200 || status === 201) {
        const stored = response as StoredFile;
        setName(stored.sha256, file.name);
        return stored;
      }
      if (status === 401) {
        signedOut(bearer);
      }
      if (tries === TRIES || (status !== 0 && !isTemporary(status))) {
        throw new ApiError((response as Problem | null) ?? undefined, status);
      }
      leaveNode(node);
      progress(0);
      await sleep(PAUSE, signal);
    }
  });
}

/** Saves a stored file on this computer. */
export function download(
  { sha256, size }: Pick<StoredFile, "sha256" | "size">,
  name: string,
): Promise<void> {
  return save(`v1/files/${sha256}`, { name, size });
}

/** Saves what the API has at a path on this computer. */
export async function save(path: string, file: { name: string; size: number }): Promise<void> {
  const content = await track(file, async (progress, signal) => {
    const response = await ask(path, { signal });
    if (!response.ok || !response.body) {
      const problem = (await response.json().catch(() => undefined)) as Problem | undefined;
      throw new ApiError(problem, response.status);
    }
    let done = 0;
    const counter = new TransformStream<Uint8Array, Uint8Array>({
      transform: (chunk, controller) => {
        done += chunk.length;
        progress(done);
        controller.enqueue(chunk);
      },
    });
    return new Response(response.body.pipeThrough(counter)).blob();
  });
  saveBlob(content, file.name);
}

/** Saves data of this page on this computer. */
export function saveBlob(content: Blob, name: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), SAVED);
}
