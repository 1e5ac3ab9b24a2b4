/** Every write is made once and shows its failure, and every dialog keeps what is typed. */
import type { Locator, Page } from "@playwright/test";

import { type Console, expect, guardedCluster, python, test } from "./fixtures.js";
import { AFTER_WRITES, DIALOGS, findInSources, STOPS, UNSEEN, WRITES } from "./inventory.js";
import type { Step } from "./inventory.js";

const guarded = guardedCluster("native", ["--slots=4"]);
const ids: Record<string, string> = {};

function send(method: string, path: string, body?: object): Promise<{ id: string }> {
  return guarded.cluster.send(guarded.tokens.admin, method, path, body);
}

test.beforeAll(async () => {
  const create = async (path: string, body: object) => (await send("POST", path, body)).id;
  await send("PUT", "problems/sum", { tests: [{ expected: "3" }, { stdin: "1", expected: "3" }] });
  const solution = { problem: "sum", end_user: "ada", language: "bash", source: "echo 3" };
  ids.finished = await create("jobs?wait=60", solution);
  ids.rejudging = await create("rejudgings", { problems: ["sum"] });
  await create("tokens", { name: "site", role: "submit" });
  await create("files", { any: "content" });

  ids.idle = await create("sessions", { language: "bash" });
  ids.session = await create("sessions", { language: "bash" });
  const runs = `sessions/${ids.session}/runs`;
  await create(runs, { files: [{ name: "a.txt", content: "a" }] });
  ids.running = await create(`${runs}?wait=0`, { command: "sleep 3600", background: true });
});

/** Shows what would take long to create: an environment, and a draining node on another host. */
async function pretend(page: Page): Promise<void> {
  const build = { id: "1", state: "ready", changed_at: new Date(), log: "", steps: [] };
  const json = { name: "lab", tags: { default: "1" }, builds: [build] };
  await page.route("**/v1/environments/lab", (route) => route.fulfill({ json }));
  await page.route("**/v1/cluster", async (route) => {
    const cluster = (await (await route.fetch()).json()) as { nodes: object[] };
    const nodes = cluster.nodes.map((node) => ({ ...node, peer: "far:7000", draining: true }));
    await route.fulfill({ json: { ...cluster, nodes, leader: 1 } });
  });
}

test.beforeEach(async ({ page }) => {
  await page.addInitScript((t) => sessionStorage.setItem("quorun.token", t), guarded.tokens.admin);
  await pretend(page);
});
test.afterEach(({ page }) => page.unrouteAll({ behavior: "ignoreErrors" }));

async function visit(ui: Console, at: string): Promise<void> {
  const path = at.replace(/\{(\w+)\}/, (_, name: string) => ids[name] ?? "");
  // Another page ends the dialogs and failures of the former one.
  await ui.open(guarded.cluster.url(1), "#/none");
  await expect(ui.page.getByRole("main")).toContainText("does not exist");
  await ui.open(guarded.cluster.url(1), `#/${path}`);
}

async function take(ui: Console, steps: Step[]): Promise<void> {
  for (const step of steps) {
    if (typeof step === "string") {
      // A dialog's button comes after the page's button of the same label.
      await ui.page.getByRole("button", { name: step, exact: true }).last().dblclick();
    } else {
      await step(ui);
    }
  }
}

test("the inventory has all writes and dialogs", () => {
  const calls = findInSources(/\bapi\s*\.(POST|PUT|PATCH|DELETE)\(\s*"([^"]+)"/g);
  expect(new Set([...WRITES.map(({ call }) => call), ...UNSEEN])).toEqual(new Set(calls));
  const unasked = WRITES.filter(({ call, asks }) => / DELETE /.test(call) && !asks);
  expect(unasked.filter(({ call }) => !STOPS.test(call))).toEqual([]);

  const dialogs = findInSources(/<(?:Form)?Dialog\s/g).sort();
  expect([...DIALOGS.map(([file]) => file), ...AFTER_WRITES].sort()).toEqual(dialogs);

  // Nothing goes around the mechanisms.
  const filesWith = (pattern: RegExp) => [...new Set(findInSources(pattern))].sort();
  expect(filesWith(/<(?:dialog|form)\s/g)).toEqual(["SignIn.tsx", "ui/dialog.tsx"]);
  expect(filesWith(/\b(?:fetch|new XMLHttpRequest)\(/g)).toEqual([
    "api/connection.ts",
    "api/transfers.ts",
  ]);
  expect(filesWith(/\blocalStorage\b/g)).toEqual(["storage.ts", "theme.ts"]);
});

test("each write is asked for, sent with one key, and shows its failure", async ({ ui }) => {
  const { page } = ui;
  let watched = /^$/;
  let keys: (string | undefined)[] = [];
  await page.route("**/v1/**", (route) => {
    const request = route.request();
    if (!watched.test(`${request.method()} ${new URL(request.url()).pathname}`)) {
      return route.fallback();
    }
    keys.push(request.headers()["idempotency-key"]);
    const json = { type: "planted", status: 409, detail: "planted failure" };
    // The first response is lost.
    return keys.length === 1 ? route.abort() : route.fulfill({ status: 409, json });
  });

  for (const { call, at, steps, asks } of WRITES) {
    await test.step(`${call} at ${at}`, async () => {
      await visit(ui, at);
      watched = new RegExp(`^${call.replace(/\S+ /, "").replace(/\{\w+\}/g, ".+")}$`);
      keys = [];
      await take(ui, steps.slice(0, -1));
      if (asks) {
        await expect(page.getByRole("dialog").last()).toContainText(asks);
      }
      expect(keys).toEqual([]);

      await take(ui, steps.slice(-1));
      await expect(page.getByText("Planted failure")).toBeVisible();
      expect(keys).toEqual([expect.stringMatching(/^\w{32}$/), keys[0]]);
    });
  }
});

test("each dialog keeps its fields when it is closed and reloaded", async ({ ui }) => {
  const { page } = ui;
  const dialog = page.getByRole("dialog");
  const fields = dialog.locator(
    "textarea, input:not([readonly], [type=file], [type=checkbox], [type=number]), form [type=number]",
  );
  const choices = dialog.locator("select");
  const values = (all: Locator) =>
    all.evaluateAll((found) => found.map((field) => (field as HTMLInputElement).value));

  for (const [file, at, steps] of DIALOGS) {
    await test.step(file, async () => {
      await visit(ui, at);
      await take(ui, steps);
      await expect(dialog).toBeVisible();
      for (const summary of await dialog.locator("form summary").all()) {
        await summary.click();
      }
      for (const [place, field] of (await fields.all()).entries()) {
        await field.fill(`7${place}`);
      }
      for (const choice of await choices.all()) {
        await choice.selectOption({ index: 2 });
      }
      const typed = await values(fields.or(choices));
      await ui.expectAccessible();

      // A selection is dragged past the edge.
      await dialog.getByRole("heading").first().hover();
      await page.mouse.down();
      await page.mouse.move(2, 2);
      await page.mouse.up();
      await page.keyboard.press("Tab");
      await expect(dialog).toBeVisible();
      await page.keyboard.press("Escape");
      await expect(dialog).toHaveCount(0);

      if (typed.length > 0) {
        await page.reload();
        await take(ui, steps);
        await expect.poll(() => values(fields.or(choices))).toEqual(typed);
      }
    });
  }
});

test("each editor keeps its text, and an idle tab overwrites nothing", async ({ ui, context }) => {
  await context.addInitScript(
    (token) => sessionStorage.setItem("quorun.token", token),
    guarded.tokens.admin,
  );
  const pages = ["run", "solve/sum", "sessions/{idle}"];
  expect(findInSources(/<(?:EditorView|FilesEditor)\s/g)).toHaveLength(pages.length + 1);

  for (const at of pages) {
    await visit(ui, at);
    await ui.edit("older");
    const idle = await context.newPage();
    await idle.goto(ui.page.url());
    await expect(idle.locator(".cm-content")).toHaveText("older");
    await ui.edit("newer");
    await expect(idle.locator(".cm-content")).toHaveText("newer");
    await idle.close({ runBeforeUnload: true });

    const next = await context.newPage();
    await next.goto(ui.page.url());
    await expect(next.locator(".cm-content")).toHaveText("newer");
    await next.close();
  }
});

test("text that a link, a job or another tab replaces can be restored", async ({ ui, context }) => {
  const { page, editor } = ui;
  const restore = async (text: string): Promise<void> => {
    await ui.click("Earlier versions");
    await page.getByRole("button", { name: text }).click();
    await expect(editor).toHaveText(text);
  };
  await ui.write(guarded.cluster.url(1), python("# linked"));
  await ui.click("Share");
  await expect(page.getByLabel("Link", { exact: true })).toHaveValue(/program=/);
  const link = await page.getByLabel("Link", { exact: true }).inputValue();
  await page.keyboard.press("Escape");
  await ui.edit("# mine");

  // A link in another tab leaves this one alone.
  const other = await context.newPage();
  await other.addInitScript((t) => sessionStorage.setItem("quorun.token", t), guarded.tokens.admin);
  await other.goto(link);
  await other.locator(".cm-content", { hasText: "# linked" }).fill("# other tab");
  await expect(page.getByRole("button", { name: "Earlier versions" })).toBeVisible();
  await expect(editor).toHaveText("# mine");
  await other.close();

  await ui.run();
  await expect(ui.result).toContainText("Succeeded");
  await page.goto(link);
  await expect(editor).toHaveText("# linked");
  await expect(ui.result).toBeEmpty();
  await ui.edit("# edited link");
  await page.getByLabel("Language").selectOption("bash");
  await page.getByLabel("Language").selectOption("python");
  await expect(editor).toHaveText("# mine");

  await ui.open(guarded.cluster.url(1), `#/jobs/${ids.finished}`);
  await ui.click("Open in the editor");
  await expect(editor).toHaveText("echo 3");
  await page.reload();
  await restore("# edited link");
  await restore("# other tab");
  await ui.expectAccessible();
});

test("a browser without room says so, until there is room", async ({ ui }) => {
  const { page } = ui;
  await ui.write(guarded.cluster.url(1), python(""));
  await expect(ui.editor).toBeVisible();
  await page.evaluate(() => {
    for (let size = 2 ** 23; size >= 1; size /= 2) {
      try {
        localStorage.setItem(`quorun.earlier.${size}`, "x".repeat(size));
      } catch {
        // A smaller one may fit.
      }
    }
  });
  await ui.edit("# kept");
  await expect(page.getByRole("alert")).toContainText("no room for your drafts");
  await ui.click("Make room");
  await ui.confirm("Delete");
  await expect(page.getByRole("alert")).toHaveCount(0);
  await page.evaluate(() => sessionStorage.removeItem("quorun.program"));
  await page.reload();
  await expect(ui.editor).toHaveText("# kept");
});

test("a lost response makes one token, and a rotation locks nobody out", async ({ ui }) => {
  const { page } = ui;
  const loseResponse = (path: string) =>
    page.route(path, (route) => route.fetch().then(() => route.abort()), { times: 1 });
  const secret = page.getByRole("group", { name: "Token" });
  await visit(ui, "tokens?owner=once");
  await ui.click("New token");
  await page.getByRole("dialog").getByLabel("Owner").fill("once");
  await page.getByLabel("Role").selectOption("admin");
  await loseResponse("**/v1/tokens");
  await ui.confirm("Create");
  const token = await secret.innerText();
  expect(await send("GET", "tokens?name=once")).toMatchObject({ tokens: [{ name: "once" }] });

  await page.addInitScript((own) => sessionStorage.setItem("quorun.token", own), token);
  await page.reload();
  await page.getByRole("button", { name: /Actions for token/ }).click();
  await ui.click("Rotate");
  await page.getByLabel("Old token expires").selectOption("Immediately");
  await loseResponse("**/rotate");
  await ui.confirm("Rotate");
  const successor = await secret.innerText();
  expect(await guarded.cluster.send(successor, "GET", "token")).toMatchObject({ name: "once" });
});

test("a temporary token without limits creates a session", async ({ ui }) => {
  const request = { end_user: "cy", scopes: ["sessions"] };
  const { token } = await guarded.cluster.send<{ token: string }>(
    guarded.tokens.admin,
    "POST",
    "tokens/temporary",
    request,
  );
  await ui.page.addInitScript((own) => sessionStorage.setItem("quorun.token", own), token);
  await visit(ui, "sessions");
  await ui.page.getByLabel("Language").selectOption("bash");
  await ui.click("New session");
  await expect(ui.region("Run 0")).toContainText("was created");
});
