/** Builds of environments, from the directory to the end of the log. */
import { pack } from "./context.js";
import { openFolder } from "./disk.js";
import { BuildError, ClusterError, RequestError } from "./errors.js";
import { parse } from "./json.js";
import type { Abortable, EnvironmentOptions } from "./options.js";
import type { Build, Environment } from "./results.js";
import { type Node, segment, type Transport } from "./transport.js";
import { WAIT_MS } from "./waiting.js";

/** Number of times that a build is requested if the nodes that lead it fail. */
const ATTEMPTS = 3;
const LOG_INTERVAL_MS = 1_000;

/** A build as a node describes it. Only some responses have its log. */
type BuildAnswer = Omit<Build, "log" | "warnings"> & Partial<Build>;

export function buildOf({ log = [], warnings = [], ...build }: BuildAnswer): Build {
  return { ...build, log, warnings };
}

function untaggedPath(name: string): string {
  return `/v1/environments/${segment(name.split(":")[0])}`;
}

export function buildPath(name: string, id: string): string {
  return `${untaggedPath(name)}/builds/${segment(id)}`;
}

/** Replaces the paths of this host by the Dockerfile's text and a stored archive. */
async function requestOf(
  transport: Transport,
  { folder, dockerfile_path: named, ...request }: EnvironmentOptions,
  signal?: AbortSignal,
): Promise<EnvironmentOptions> {
  if (named !== undefined && request.dockerfile !== undefined) {
    throw new RangeError("`dockerfile` and `dockerfile_path` cannot be combined");
  }
  if (folder !== undefined && request.context !== undefined) {
    throw new RangeError("`folder` and `context` cannot be combined");
  }
  if (folder === undefined && named === undefined) {
    return request;
  }
  const top = openFolder(folder ?? ".");
  const hasBase = (request.dockerfile ?? request.image ?? request.environment) !== undefined;
  const path = named ?? (hasBase ? undefined : "Dockerfile");
  const text = path === undefined ? undefined : await top.text(path);
  if (path !== undefined && text === undefined && (named !== undefined || !request.steps)) {
    throw new RangeError(`${path} was not found in ${folder ?? "the current directory"}`);
  }
  request.dockerfile ??= text;
  if (folder !== undefined) {
    const body = await pack(top, text === undefined ? undefined : path);
    const answer = await transport.bytes("POST", "/v1/files", { body, signal });
    request.context = parse<{ sha256: string }>(new TextDecoder().decode(answer)).sha256;
  }
  return request;
}

/** Returns the node that leads a new build, unless that has failed at once, and the build. */
async function begin(
  transport: Transport,
  name: string,
  request: EnvironmentOptions,
  call: Abortable,
): Promise<[Node | undefined, BuildAnswer]> {
  try {
    return await transport.exchangeJson(
      "PUT",
      `/v1/environments/${segment(name)}?wait=0`,
      request,
      call,
    );
  } catch (error) {
    if (!(error instanceof RequestError && error.type === "build-failed")) {
      throw error;
    }
    // The error's own path of the build is cut if the name is long.
    const { builds } = await transport.json<Environment>(
      "GET",
      untaggedPath(name),
      undefined,
      call,
    );
    const failed = builds.find(({ state }) => state === "failed");
    if (!failed) {
      throw error;
    }
    return [undefined, await transport.json("GET", buildPath(name, failed.id), undefined, call)];
  }
}

/** Builds an environment, and returns the build when it is ready. */
export async function runBuild(
  transport: Transport,
  name: string,
  { onLog, signal, ...options }: EnvironmentOptions,
): Promise<Build> {
  const request = await requestOf(transport, options, signal);
  const deadline = performance.now() + transport.timeoutMs;
  for (let attempt = 1; ; attempt++) {
    const avoidedBefore = transport.nodes.map(({ avoidUntil }) => avoidUntil);
    const [node, begun] = await begin(transport, name, request, { signal });
    // A repeated request joins the build of its first try, whose node may have failed.
    const wasRepeated = transport.nodes.some((own, n) => own.avoidUntil !== avoidedBefore[n]);
    const avoidedUntil = node?.avoidUntil;
    const isLost = (): boolean => node?.avoidUntil !== avoidedUntil;
    let build = buildOf(begun);
    for (let seen = 0; ;) {
      for (const entry of build.log.slice(seen)) {
        await onLog?.(entry);
      }
      seen = build.log.length;
      if (build.state !== "building") {
        break;
      }
      const waitMs = Math.min(onLog ? LOG_INTERVAL_MS : WAIT_MS, deadline - performance.now());
      if (waitMs <= 0) {
        const seconds = transport.timeoutMs / 1000;
        throw new ClusterError(`build ${build.id} of ${name} has not ended within ${seconds} s`);
      }
      const address = `${buildPath(name, build.id)}?wait=${Math.ceil(waitMs) / 1000}`;
      // Waiting at the node that leads the build shows when that fails.
      const first = isLost() ? undefined : node;
      build = buildOf(await transport.json("GET", address, undefined, { signal, first }));
    }
    if (build.state === "ready") {
      return build;
    }
    // A build fails with the node that leads it. The next one continues after the cached steps.
    if (!(isLost() || wasRepeated) || attempt === ATTEMPTS) {
      throw new BuildError(`the build of ${name} has failed: ${build.error}`, build);
    }
  }
}
