/** The practice site in `examples`, as its users see it. */
import { writeFile } from "node:fs/promises";

import type { Page } from "@playwright/test";

import { expectAccessible } from "./accessibility.js";
import { expect, guardedCluster, test } from "./fixtures.js";
import { startSite, stopSite } from "./site.js";

const WALL_MS = 600_000;

// A plain process can wait for a file of the test, so its node is certain to die while it runs.
const guarded = guardedCluster("process", [
  "--cors-origin=*",
  `--max-wall-ms=${WALL_MS}`,
  // On a busy host, only the killed node must count as lost.
  "--node-timeout-ms=8000",
]);

test.afterEach(stopSite);

/** Waits until the user of a page has a running job, and returns it. */
async function runningJob(page: Page): Promise<{ id: string; node: number }> {
  const path = `jobs?state=running&end_user=${await page.locator("#user").innerText()}`;
  type List = { jobs: [{ id: string; node: number }] };
  const read = async () =>
    (await guarded.cluster.send<List>(guarded.tokens.admin, "GET", path)).jobs;
  await expect.poll(read).toHaveLength(1);
  return (await read())[0];
}

const click = (page: Page, name: string) => page.getByRole("button", { name }).click();
const follow = (page: Page, name: string) => page.getByRole("link", { name }).click();

const ALMOST_RIGHT = `class Solution:
    def longestStreak(self, steps, goal):
        print("<b>counting</b>")
        marks = "".join("x" if count > goal else "." for count in steps)
        return max(map(len, marks.split(".")))`;

const waitingFor = (file: string): string => `import os, time
class Solution:
    def answer(self, n):
        while not os.path.exists(${JSON.stringify(file)}):
            time.sleep(0.1)
        return n`;

/** Starts the site, and opens one of its problems. */
async function openProblem(page: Page): Promise<void> {
  const site = await startSite(guarded.cluster, guarded.tokens.submit);
  await page.goto(`${site}/?problem=longest-streak`);
}

test("an error is on the screen of a phone", async ({ page }) => {
  await page.setViewportSize({ width: 360, height: 640 });
  await openProblem(page);
  await page.getByLabel("Custom test case").fill("[3, 4");
  await click(page, "Run");

  const error = page.getByRole("alert");
  await expect(error).toContainText("Write the arguments as JSON values");
  await expect(error).toBeInViewport({ ratio: 1 });
  await expect(page.getByLabel("Custom test case")).toBeInViewport();
  await expect(page.getByRole("navigation")).not.toBeInViewport();
  await expectAccessible(page);
});

test("a verdict is shown only with its language", async ({ page }) => {
  await openProblem(page);
  const language = page.getByLabel("Language");
  const result = page.getByRole("status");
  await page.getByLabel("Solution").fill(ALMOST_RIGHT);
  await click(page, "Run");
  await expect(result).toContainText("Accepted");
  await language.selectOption("java");
  await expect(page.getByLabel("Solution")).toHaveValue(/int longestStreak/);
  await expect(result).toBeEmpty();

  // This verdict arrives after the user has left its language.
  const { promise: hasLeft, resolve: leave } = Promise.withResolvers<void>();
  await page.route("**/v1/jobs*", (route) => hasLeft.then(() => route.continue()));
  await language.selectOption("python");
  await click(page, "Submit");
  await expect(result).toHaveText("Running…");
  await language.selectOption("java");
  leave();
  await expect(page.getByRole("listitem")).toHaveText([/Wrong answer/]);
  await expect(result).toBeEmpty();
  await language.selectOption("python");
  await expect(result).toContainText("Wrong answer");
});

test("the page says that the cluster is down, and appears when it is back", async ({ page }) => {
  const { cluster, tokens } = guarded;
  const nodes = [1, 2, 3];
  const site = await startSite(cluster, tokens.submit);
  await Promise.all(nodes.map((id) => cluster.kill(id)));
  await page.goto(site);
  await expect(page.getByRole("status")).toContainText("The judge is not responding");

  nodes.forEach((id) => cluster.startNode(id));
  await Promise.all(nodes.map((id) => cluster.ready(id)));
  await expect(page.getByRole("link", { name: "Longest streak" })).toBeVisible();
  await expect(page.getByRole("status")).toHaveCount(0);
});

test("a long outage ends in a plain error", async ({ page }) => {
  const error = page.getByRole("alert");
  const message = "The judge is not available. Try again later.";
  await page.clock.install();
  await page.route("**/v1/**", (route) => route.abort());
  await openProblem(page);
  // The client gives up after a minute.
  const errorAfterMinute = () => page.clock.fastForward("01:00").then(() => error.textContent());
  await expect.poll(errorAfterMinute).toBe(message);
  await expect(page.getByRole("status")).toHaveCount(0);

  // So does that of the site's server, which then has no token for the page.
  await page.route("**/token", (route) => route.fulfill({ status: 500 }));
  await page.reload();
  await expect(error).toHaveText(message);
});

// This test comes last, because it leaves a node dead.
test("two users practise while a node is killed", async ({ page: ada, browser }, info) => {
  const { cluster, tokens } = guarded;
  const owner = { name: "site", role: "submit" };
  const { token } = await cluster.send<{ token: string }>(tokens.admin, "POST", "tokens", owner);
  await cluster.send(token, "PUT", "problems/slow", {
    signature: { name: "answer", parameters: [{ name: "n", type: "int" }], returns: "int" },
    tests: [{ arguments: [1], returns: 1 }],
    labels: ["published"],
    limits: { wall_ms: WALL_MS },
  });
  const site = await startSite(cluster, token);
  const context = await browser.newContext();
  const bob = await context.newPage();
  const result = ada.getByRole("status");
  const terminal = bob.locator(".xterm-rows");

  await test.step("Ada runs and submits", async () => {
    await ada.goto(site);
    await follow(ada, "Longest streak");
    await expect(ada.getByRole("main")).toContainText("Input: [8,9,2,7],5 Output: 2");
    await expect(ada.getByLabel("Solution")).toHaveValue(/def longestStreak/);
    await ada.getByLabel("Solution").fill(ALMOST_RIGHT);
    await click(ada, "Run");
    await expect(result).toContainText("Accepted: 1 of 1 passed");
    await expect(result).toContainText("<b>counting</b>");

    await ada.getByLabel("Custom test case").fill("[3, 4], 3");
    await click(ada, "Run");
    await expect(result).toContainText("Returned: 1 Expected: 2");

    await ada.getByLabel("Custom test case").fill("[3, 4], 0");
    await click(ada, "Run");
    await expect(result.getByRole("heading")).toHaveText("Invalid input");
    await expect(result).toContainText("goal must be at least 1");

    await click(ada, "Submit");
    await expect(ada.getByRole("listitem")).toHaveText([/Wrong answer: 1 of 3 passed/]);
    await expect(result).toContainText("Hidden test 2: Wrong answer steps = [7500,7500,7500]");
    await ada.locator("summary").click();
    await expect(ada.getByRole("listitem")).toContainText(/count > goal.*goal = 7500/s);
    await expectAccessible(ada);
  });

  await test.step("Bob sees nothing of that, and opens a terminal", async () => {
    // The page replaces a token that the cluster rejects.
    await bob.route("**/token", (route) => route.fulfill({ json: { token: "old" } }), { times: 1 });
    await bob.goto(`${site}/?problem=longest-streak`);
    await expect(bob.getByRole("heading", { name: "Your submissions" })).toBeVisible();
    await expect(bob.getByRole("listitem")).toHaveCount(0);

    await follow(bob, "Playground");
    await click(bob, "Start");
    await expect(terminal).toContainText("What is your name?");
    // An interactive job ends with its node, so Ada's job has to run on another.
    const { node } = await runningJob(bob);
    await cluster.send(tokens.admin, "POST", `cluster/nodes/${node}/drain`, { draining: true });
  });

  await test.step("the node that judges Ada's submission dies", async () => {
    const gate = info.outputPath("gate");
    await ada.goto(`${site}/?problem=slow`);
    const editor = ada.getByLabel("Solution");
    await editor.fill("a");
    await editor.press("Tab");
    await expect(editor).toHaveValue("a    ");
    await editor.press("Escape");
    await editor.press("Tab");
    await expect(ada.getByLabel("Custom test case")).toBeFocused();
    await editor.fill(waitingFor(gate));
    await click(ada, "Submit");
    await expect(editor).toBeFocused();
    const { id, node } = await runningJob(ada);
    await cluster.kill(node);
    await writeFile(gate, "");

    await expect(result).toContainText(/Accepted.*Runtime: \d+ ms/);
    await expect(ada.getByRole("listitem")).toHaveText([/Accepted/]);
    const read = (path: string) => cluster.send(token, "GET", path, undefined, (node % 3) + 1);
    expect(await read(`jobs/${id}`)).toMatchObject({ attempts: 2 });
    const user = await ada.locator("#user").innerText();
    expect(await read(`usage?group_by=end_user&end_user=${user}`)).toMatchObject({
      usage: [{ jobs: 5 }],
    });
  });

  await test.step("both continue", async () => {
    await bob.keyboard.type("Bob\n");
    await expect(terminal).toHaveText(/^What is your name\? Bob\s*Hello, Bob!\s*$/);
    await expect(bob.getByRole("status")).toHaveText("Finished");

    await follow(ada, "Problems");
    await expect(ada.getByRole("listitem")).toHaveText([/Not tried/, /33%/, /100%/]);
    await follow(bob, "Problems");
    await expect(bob.getByRole("listitem")).toHaveText([/Not tried/, /Not tried/, /Not tried/]);
  });
  await context.close();
});
