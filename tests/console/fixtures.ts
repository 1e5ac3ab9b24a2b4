/** Fixtures of the tests: a cluster, and the console with a program in its editor. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { test as base, expect, type Locator, type Page } from "@playwright/test";

import { expectAccessible } from "./accessibility.js";
import { Cluster } from "./cluster.js";

export { expect };

const EXECUTOR = process.env.EXECUTOR ?? "docker";

/** A program for the editor, in the form in which the console stores it. */
export interface Program {
  language: string;
  files: { name: string; content: string }[];
  mode?: "input" | "terminal" | "tests" | "unit";
  stdin?: string;
  tests?: { stdin: string; expected: string }[];
  options?: { wall?: string; output?: string };
}

export class Console {
  /** Errors of the browser that the test provokes. */
  provoked?: RegExp;

  readonly page: Page;
  readonly editor: Locator;
  readonly output: Locator;
  readonly result: Locator;

  constructor(page: Page) {
    this.page = page;
    this.editor = page.locator(".cm-content");
    const panel = this.region("Output");
    this.output = panel.getByLabel("Output", { exact: true });
    this.result = panel.getByRole("status");
  }

  /** Opens a page of the console, such as `#/jobs`. */
  async open(url: string, hash = ""): Promise<void> {
    await this.page.goto(`${url}/${hash}`);
    await expect(this.page.getByRole("main")).toBeVisible();
  }

  async signIn(token: string): Promise<void> {
    await this.page.getByLabel("Token", { exact: true }).fill(token);
    await this.click("Sign in");
  }

  /** Opens the editor with a program. */
  async write(url: string, program: Program): Promise<void> {
    await this.page.addInitScript((stored) => {
      if (!sessionStorage.getItem("quorun.user")) {
        sessionStorage.setItem("quorun.program", stored);
      }
    }, JSON.stringify(program));
    await this.open(url, "#/run");
  }

  region(name: string): Locator {
    return this.page.getByRole("region", { name, exact: true });
  }

  /** Replaces the text in the editor. */
  async edit(source: string): Promise<void> {
    await this.editor.press("Control+a");
    await this.page.keyboard.press("Delete");
    await this.page.keyboard.insertText(source);
  }

  async run(): Promise<void> {
    await this.click("Run");
  }

  async click(button: string): Promise<void> {
    await this.page.getByRole("button", { name: button, exact: true }).click();
  }

  /** Clicks a button of the dialog on top. */
  async confirm(button: string): Promise<void> {
    await this.page
      .getByRole("dialog")
      .last()
      .getByRole("button", { name: button, exact: true })
      .click();
  }

  async expectAccessible(): Promise<void> {
    await expect(this.page.locator(".empty.loading")).toHaveCount(0);
    await expectAccessible(this.page);
  }
}

export function python(source: string): Pick<Program, "language" | "files"> {
  return { language: "python", files: [{ name: "main.py", content: source }] };
}

interface Fixtures {
  ui: Console;
}

interface WorkerFixtures {
  cluster: Cluster;
}

export const test = base.extend<Fixtures, WorkerFixtures>({
  cluster: [
    // eslint-disable-next-line no-empty-pattern
    async ({}, use) => {
      const cluster = await Cluster.start([`--executor=${EXECUTOR}`]);
      await use(cluster);
      await cluster.stop();
    },
    { scope: "worker", timeout: 600_000 },
  ],
  ui: async ({ page }, use) => {
    const errors: string[] = [];
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("console", (message) => {
      // Answers such as 401 are part of the tests, and so is what the browser blocks in the HTML of programs.
      const isExpected =
        message.text().startsWith("Failed to load resource") ||
        message.location().url.startsWith("data:");
      if (message.type() === "error" && !isExpected) {
        errors.push(`${message.text()} (${message.location().url})`);
      }
    });
    const console = new Console(page);
    await use(console);
    expect(errors.filter((error) => !console.provoked?.test(error))).toEqual([]);
  },
});

const ROLES = ["read", "submit", "admin"] as const;

interface Guarded {
  cluster: Cluster;
  tokens: Record<(typeof ROLES)[number], string>;
}

/** Gives the tests of a file a cluster with a token for each role. */
export function guardedCluster(executor = EXECUTOR, nodeOptions: string[] = []): Guarded {
  const guarded = { tokens: {} } as Guarded;
  let folder: string;
  test.beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "quorun-tokens-"));
    const file = join(folder, "tokens.toml");
    for (const role of ROLES) {
      const options = ["token", "new", "--name", `${role}er`, "--role", role, "--file", file];
      const token = execFileSync(process.env.QUORUN_BIN ?? "quorun", options, { encoding: "utf8" });
      guarded.tokens[role] = token.trim();
    }
    guarded.cluster = await Cluster.start([
      `--executor=${executor}`,
      `--tokens=${file}`,
      ...nodeOptions,
    ]);
  });
  test.afterAll(async () => {
    await guarded.cluster.stop();
    rmSync(folder, { recursive: true });
  });
  return guarded;
}
