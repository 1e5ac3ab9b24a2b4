/** A cluster whose leader dies while programs run on the other nodes. */
import { randomUUID } from "node:crypto";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import type { Cluster } from "./cluster.js";
import { expect, guardedCluster, test } from "./fixtures.js";

/** Time limit of a program that waits for its test, in seconds. */
export const WALL_S = 600;

/** A point in a program at which it waits for its test. */
interface Gate {
  /** Python code that waits. */
  wait: string;
  open: () => void;
}

/** Gives the tests of a file a cluster with tokens, which is whole at the start of each. */
export class Outage {
  /** The node that is going to die. */
  doomed = 0;

  private readonly gates = join(tmpdir(), `quorun-gates-${randomUUID()}`);
  private readonly guarded: ReturnType<typeof guardedCluster>;
  private isDead = false;

  constructor(nodeOptions: string[] = []) {
    test.beforeAll(() => mkdirSync(this.gates));
    test.afterAll(() => rmSync(this.gates, { recursive: true }));
    this.guarded = guardedCluster("native", [
      `--native-read=${this.gates}`,
      `--max-wall-ms=${WALL_S * 1000}`,
      ...nodeOptions,
    ]);
    test.beforeEach(() => this.prepare());
  }

  get cluster(): Cluster {
    return this.guarded.cluster;
  }

  get tokens() {
    return this.guarded.tokens;
  }

  /** A node that stays. */
  get survivor(): number {
    return (this.doomed % 3) + 1;
  }

  /** Sends a request as the admin. */
  send<T>(method: string, path: string, body?: object): Promise<T> {
    return this.cluster.send(this.tokens.admin, method, path, body, this.survivor);
  }

  /** Returns a temporary token of the admin for an end user. */
  async tokenOf(user: string): Promise<string> {
    const request = { end_user: user, limits: { wall_ms: WALL_S * 1000 } };
    return (await this.send<{ token: string }>("POST", "tokens/temporary", request)).token;
  }

  gate(): Gate {
    const file = join(this.gates, randomUUID());
    return {
      wait: `import os, time\nwhile not os.path.exists(${JSON.stringify(file)}): time.sleep(0.05)`,
      open: () => writeFileSync(file, ""),
    };
  }

  /** Kills the doomed node. */
  async begin(): Promise<void> {
    this.isDead = true;
    await this.cluster.kill(this.doomed);
  }

  /** Revives the node of the previous test, and dooms the leader. */
  private async prepare(): Promise<void> {
    if (this.isDead) {
      this.cluster.startNode(this.doomed);
      await this.cluster.ready(this.doomed);
      this.isDead = false;
    }
    if (this.doomed) {
      await this.send("POST", `cluster/nodes/${this.doomed}/drain`, { draining: false });
    }

    const readLeader = async () => (await this.send<{ leader: number }>("GET", "cluster")).leader;
    await expect.poll(async () => (this.doomed = await readLeader())).toBeTruthy();
    // A drained node gets no jobs, so its death breaks only the connections of the page.
    await this.send("POST", `cluster/nodes/${this.doomed}/drain`, { draining: true });
  }
}
