import type { Client } from "./client.js";
import type { RunOptions } from "./options.js";
import type { Run, SessionFile } from "./results.js";
import { type Content, segment } from "./transport.js";
import { finish } from "./waiting.js";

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

  /** Runs a command in a new Bash. */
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
    await finish(transport, first, signal);
    return run.state === "finished"
      ? run
      : transport.json("GET", `${this.path}/runs/${run.run}`, undefined, { signal });
  }

  async files(): Promise<SessionFile[]> {
    return (await this.client.request<{ files: SessionFile[] }>("GET", `${this.path}/files`)).files;
  }

  async read(path: string): Promise<Uint8Array> {
    return this.client.transport.bytes("GET", `${this.path}/files/${segment(path)}`);
  }

  async write(path: string, body: Content): Promise<void> {
    await this.client.transport.bytes("PUT", `${this.path}/files/${segment(path)}`, { body });
  }

  /** Returns a new session with the state after a run, by default the last one. */
  async fork(run?: number): Promise<Session> {
    const { id } = await this.client.request<{ id: string }>("POST", `${this.path}/fork`, { run });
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
