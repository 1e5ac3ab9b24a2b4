import { fileOf, groups, pack, unpack } from "./archives.js";
import type { Client } from "./client.js";
import type { PathOptions, RunOptions, SessionChange } from "./options.js";
import type {
  ChangedPath,
  PathEntry,
  Run,
  SessionFile,
  SessionInfo,
  SessionProcess,
} from "./results.js";
import { type Content, queryOf, segment } from "./transport.js";
import { finish, requireVerdict } from "./waiting.js";

/** Size of an archive that goes into a session, in bytes. */
const ARCHIVE_BYTES = 16 << 20;

/** Files and variables that last from run to run. */
export class Session {
  private readonly path: string;

  constructor(
    private readonly client: Client,
    readonly id: string,
  ) {
    this.path = `/v1/sessions/${segment(id)}`;
  }

  /** Runs code in the session's interpreter. */
  run(code: string, options: RunOptions = {}): Promise<Run> {
    return this.post({ code }, options);
  }

  /** Runs a command in a new Bash. With `background`, returns as soon as it has started. */
  command(command: string, options: RunOptions = {}): Promise<Run> {
    return this.post({ command }, options);
  }

  private async post(program: object, { signal, ...options }: RunOptions): Promise<Run> {
    const { transport } = this.client;
    const body = { ...program, ...options };
    let run!: Run;
    const first = async (query: string): Promise<Run> => {
      run = await transport.json("POST", `${this.path}/runs${query}`, body, { signal });
      return run;
    };
    if (options.background) {
      requireVerdict(await first(""));
      return run;
    }
    await finish(transport, first, signal);
    return run.state === "finished"
      ? run
      : transport.json("GET", `${this.path}/runs/${run.run}`, undefined, { signal });
  }

  async files(): Promise<SessionFile[]> {
    return (await this.client.request<{ files: SessionFile[] }>("GET", `${this.path}/files`)).files;
  }

  /** Returns the address of a path. A relative one is below the home directory. */
  private file(path: string, query: object): string {
    const [top, rest] = path.startsWith("/") ? ["root", path.slice(1)] : ["files", path];
    return `${this.path}/${top}${path === "/" ? "" : `/${segment(rest)}`}?${queryOf(query)}`;
  }

  /** Describes what is in a directory, or with depth 0 the path itself. */
  async entries(
    path = "/home/user",
    { depth = 1, user }: PathOptions & { depth?: number } = {},
  ): Promise<PathEntry[]> {
    const address = this.file(path, { depth, user });
    return (await this.client.request<{ entries: PathEntry[] }>("GET", address)).entries;
  }

  async read(path: string, options: PathOptions = {}): Promise<Uint8Array> {
    return this.client.transport.bytes("GET", this.file(path, options));
  }

  /** Writes a file. `mode` has octal digits, such as "755". */
  async write(
    path: string,
    body: Content,
    options: PathOptions & { mode?: string } = {},
  ): Promise<void> {
    await this.client.transport.bytes("PUT", this.file(path, options), { body });
  }

  /** Returns the regular files at any depth in a directory, by their paths from it. */
  async readFiles(
    directory = "/home/user",
    { user }: PathOptions = {},
  ): Promise<Map<string, Uint8Array>> {
    const address = this.file(directory, { type: "archive", user });
    return unpack(await this.client.transport.bytes("GET", address));
  }

  /** Writes files by their paths from a directory, with one run for each 16 MiB. All get `mode`. */
  async writeFiles(
    files: Map<string, Content> | Record<string, Content>,
    directory = "/home/user",
    { mode = "644", user }: PathOptions & { mode?: string } = {},
  ): Promise<void> {
    if (!/^[0-7]{1,4}$/.test(mode)) {
      throw new RangeError(`mode must have up to four octal digits, such as "755"`);
    }
    const pairs = files instanceof Map ? [...files] : Object.entries(files);
    const named = pairs.map(([path, content]) => fileOf(path, content));
    // The root itself has no address for an upload.
    const address = this.file(directory === "/" ? "/./." : directory, { type: "archive", user });
    for (const group of groups(named, ARCHIVE_BYTES)) {
      await this.client.transport.bytes("PUT", address, { body: pack(group, parseInt(mode, 8)) });
    }
  }

  /** Removes a file, or a directory with all that is in it. */
  async remove(path: string, options: PathOptions = {}): Promise<void> {
    await this.client.request("DELETE", this.file(path, options));
  }

  /** Returns all output that is kept of a run. */
  output(run: number, stream: "stdout" | "stderr" = "stdout"): Promise<Uint8Array> {
    return this.client.transport.bytes("GET", `${this.path}/runs/${run}/${stream}`);
  }

  async processes(): Promise<SessionProcess[]> {
    const address = `${this.path}/processes`;
    return (await this.client.request<{ processes: SessionProcess[] }>("GET", address)).processes;
  }

  /** Sends a signal to a process and its children. */
  async kill(pid: number, signal = "KILL"): Promise<void> {
    await this.client.request("DELETE", `${this.path}/processes/${pid}?${queryOf({ signal })}`);
  }

  info(): Promise<SessionInfo> {
    return this.client.request("GET", this.path);
  }

  update(settings: SessionChange): Promise<SessionInfo> {
    return this.client.request("PATCH", this.path, settings);
  }

  /** Returns the paths that differ between two runs, by default the last two. */
  async diff(from?: number, to?: number): Promise<ChangedPath[]> {
    const address = `${this.path}/diff?${queryOf({ from, to })}`;
    return (await this.client.request<{ changes: ChangedPath[] }>("GET", address)).changes;
  }

  /** Returns a new session with the state after a run, by default the last one. It has only these `links`. */
  async fork(run?: number, { links }: Pick<SessionChange, "links"> = {}): Promise<Session> {
    const body = { run, links };
    const { id } = await this.client.request<{ id: string }>("POST", `${this.path}/fork`, body);
    return new Session(this.client, id);
  }

  /** Takes files and variables back to their state after a run. */
  async rewind(run: number): Promise<void> {
    await this.client.request("POST", `${this.path}/rewind`, { to: run });
  }

  async delete(): Promise<void> {
    await this.client.request("DELETE", this.path);
  }
}
