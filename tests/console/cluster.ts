/** A cluster of three nodes on this host. */
import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const NODES = [1, 2, 3];
/** Distance from the HTTP port of a node to its port for peers. */
const PEERS = 10_000;
/** With the default, a busy host has elections in tests that are not about them. */
const ELECTION_MS = 600;
const POLL_MS = 50;
const REQUEST_TIMEOUT_MS = 120_000;

const program = process.env.QUORUN_BIN ?? "quorun";
/** The environment without the settings of a cluster that the user runs. */
const environment = Object.fromEntries(
  Object.entries(process.env).filter(
    ([name]) => !name.startsWith("QUORUN_") || name === "QUORUN_DOCKER_SOCKET",
  ),
);

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}

/** Returns the first of some free ports whose ports for peers are free, too. */
export async function freePorts(): Promise<number> {
  for (;;) {
    const first = 12_000 + Math.floor(Math.random() * 9_000);
    // The last one is for a node that joins.
    const ports = [0, ...NODES].flatMap((place) => [first + place, first + place + PEERS]);
    const free = await Promise.all(ports.map(isFree));
    if (free.every(Boolean)) {
      return first;
    }
  }
}

export class Cluster {
  private readonly nodes = new Map<number, ChildProcess>();
  private readonly folder = mkdtempSync(join(tmpdir(), "quorun-console-"));
  private readonly first: number;
  private readonly options: string[];

  private constructor(first: number, options: string[]) {
    this.first = first;
    this.options = options;
  }

  /** Starts the nodes and waits until they are ready. */
  static async start(options: string[]): Promise<Cluster> {
    const cluster = new Cluster(await freePorts(), options);
    NODES.forEach((id) => cluster.startNode(id));
    await Promise.all(NODES.map((id) => cluster.ready(id)));
    return cluster;
  }

  url(id: number): string {
    return `http://127.0.0.1:${this.first + id - 1}`;
  }

  /** Sends a request that must succeed, and returns its JSON. Repeats it during an election. */
  async send<T>(token: string, method: string, path: string, body?: object, node = 1): Promise<T> {
    const url = `${this.url(node)}/v1/${path}`;
    const request = {
      method,
      headers: { authorization: `Bearer ${token}`, "idempotency-key": randomUUID() },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    };
    let response = await fetch(url, request);
    while (response.status === 503) {
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      response = await fetch(url, request);
    }

    const text = await response.text();
    if (!response.ok) {
      throw new Error(`${method} ${path}: ${text}`);
    }
    return JSON.parse(text || "null") as T;
  }

  /** Waits until there is a leader, and returns its id. */
  async leader(): Promise<number> {
    for (;;) {
      const response = await fetch(`${this.url(1)}/v1/cluster`);
      const { leader } = (await response.json()) as { leader: number | null };
      if (leader) {
        return leader;
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  startNode(id: number, options: string[] = []): void {
    const peers = NODES.map((node) => `${node}=127.0.0.1:${this.first + node - 1 + PEERS}`);
    this.serve(id, [
      `--id=${id}`,
      `--peers=${peers.join()}`,
      `--http=127.0.0.1:${this.first + id - 1}`,
      `--data=${join(this.folder, `node${id}`)}`,
      // Clusters of the same name would remove each other's sandboxes.
      `--cluster=console-${process.pid}-${this.first}`,
      `--cluster-secret-file=${join(this.folder, "secret")}`,
      "--cluster-secret-create",
      ...options,
    ]);
  }

  /** Starts node 4 with a command for the shell, whose files are those of this cluster. */
  join(command: string): void {
    const [, serve, ...options] = command.split(/[\s\\]+/);
    if (serve !== "serve") {
      throw new Error(`This command starts no node: ${command}`);
    }
    const folders = /^\/(etc\/quorun|var\/lib)/;
    this.serve(
      4,
      options.map((option) => option.replace(folders, this.folder)),
    );
  }

  private serve(id: number, options: string[]): void {
    const log = openSync(this.logFile(id), "a");
    // The nodes end with this process.
    const common = [
      "--machine-nodes=3",
      `--election-ms=${ELECTION_MS}`,
      "--log=debug",
      "--until-stdin-closes",
    ];
    const child = spawn(program, ["serve", ...options, ...common, ...this.options], {
      env: environment,
      stdio: ["pipe", log, log],
    });
    this.nodes.set(id, child);
  }

  /** Kills a node, as if its host had lost power. */
  async kill(id: number): Promise<void> {
    const child = this.nodes.get(id);
    const ended = new Promise((resolve) => child?.once("exit", resolve));
    child?.kill("SIGKILL");
    await ended;
  }

  async ready(id: number): Promise<void> {
    for (;;) {
      const response = await fetch(`${this.url(id)}/readyz`).catch(() => undefined);
      if (response?.ok) {
        return;
      }
      const child = this.nodes.get(id);
      if (child?.exitCode !== null) {
        throw new Error(`Node ${id} has ended:\n${this.log(id)}`);
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  log(id: number): string {
    return readFileSync(this.logFile(id), "utf8");
  }

  async stop(): Promise<void> {
    const running = [...this.nodes.values()].filter(({ exitCode, signalCode }) => {
      return exitCode === null && signalCode === null;
    });
    const ended = running.map((child) => new Promise((resolve) => child.once("exit", resolve)));
    running.forEach((child) => child.kill("SIGTERM"));
    await Promise.all(ended);
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 });
  }

  private logFile(id: number): string {
    return join(this.folder, `node${id}.log`);
  }
}
