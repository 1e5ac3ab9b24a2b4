/** A large catalogue with drafts, as end users see it in the console and on the example site. */
import { expectAccessible } from "./accessibility.js";
import { expect, guardedCluster, test } from "./fixtures.js";
import { startSite, stopSite } from "./site.js";

/** By default, the published ones just exceed the largest page of the API. */
const PROBLEMS = Number(process.env.PROBLEMS ?? 600);
const WRITERS = 8;

const guarded = guardedCluster("process", ["--cors-origin=*"]);

test.use({ viewport: { width: 1366, height: 768 } });
test.afterEach(stopSite);

const twice = {
  signature: { name: "twice", parameters: [{ name: "n", type: "long" }], returns: "long" },
  tests: [
    { arguments: [2], returns: 4 },
    { arguments: [31], returns: 62, hidden: true },
  ],
};
const returning = (value: string): string =>
  `class Solution:\n    def twice(self, n): return ${value}`;

const STATEMENT = `Return \`2 * n\`.

<img src=x onerror="document.title = 'injected'"> [link](javascript:alert(1))

![own](own.svg) ![foreign](/tracker.png)`;

/** Sends a request as the site's server. */
function send<T>(method: string, path: string, body?: object): Promise<T> {
  return guarded.cluster.send<T>(guarded.tokens.submit, method, path, body);
}

async function tokenOf(user: string): Promise<string> {
  const request = {
    end_user: user,
    problem_labels: ["published"],
    max_jobs: 2,
    requests_per_s: 10,
  };
  return (await send<{ token: string }>("POST", "tokens/temporary", request)).token;
}

test.beforeAll(async () => {
  await send("PUT", "problems/twice", {
    ...twice,
    title: "Double a number",
    labels: ["published", "math"],
    statement: STATEMENT,
    statement_format: "markdown",
    pictures: [
      {
        name: "own.svg",
        content: '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"/>',
      },
    ],
  });

  const numbers = Array.from({ length: PROBLEMS }, (_, n) => 1000 + n).values();
  const write = async (): Promise<void> => {
    for (const n of numbers) {
      const labels = n % 10 === 0 ? ["math"] : ["published", n % 2 ? "odd" : "even"];
      await send("PUT", `problems/p${n}`, { ...twice, title: `Puzzle ${n}`, labels });
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
});

test("the console asks for nothing that an end user may not", async ({ ui }) => {
  const { page, editor } = ui;
  const refused: string[] = [];
  page.on("response", (response) => {
    if ([403, 404, 422].includes(response.status())) {
      refused.push(response.url());
    }
  });
  const follow = (name: string) => page.getByRole("link", { name, exact: true }).click();
  const rows = page.locator("tbody tr");
  const search = page.getByLabel("Search by title");

  await ui.open(guarded.cluster.url(1), "#/problems?label=odd");
  await ui.signIn(await tokenOf("ada"));
  await ui.click("Next page");
  await expect(rows.first()).toContainText("Puzzle 1101");
  await expect(page.getByRole("columnheader")).toHaveText([
    "Name",
    "Title",
    "Your result",
    "Tests",
  ]);
  await ui.expectAccessible();
  await follow("Problems");
  await expect(page.getByLabel("Label", { exact: true })).toHaveValue("");
  await search.fill("double");
  await search.press("Enter");
  await follow("twice");
  await expect(page.getByRole("main").getByRole("button")).toHaveText(["Solve"]);

  await ui.click("Solve");
  await ui.edit(returning("n * n"));
  await ui.click("Add a case");
  await ui.run();
  await expect(ui.region("Examples")).toContainText("1 of 1 test passed");
  await expect(ui.region("Your cases")).toContainText("Succeeded");
  await ui.click("Submit");
  await expect(ui.region("Submission")).toContainText("1 of 2 tests passed");
  await expect(page.getByRole("alert")).toHaveCount(0);

  await page.getByRole("tab", { name: "Submissions" }).click();
  await ui.region("Task").locator("summary").click();
  await expect(ui.region("Task")).toContainText("return n * n");
  await ui.region("Task").getByRole("link", { name: "Details" }).click();
  await expect(page.getByRole("link", { name: "All jobs" })).toBeVisible();
  await ui.click("Open in the editor");
  await expect(editor).toContainText("return n * n");
  await search.fill("double");
  await page.getByLabel("Problem").selectOption("twice");

  await follow("Jobs");
  await expect(rows).toHaveCount(3);
  await follow("Problems");
  await follow("Results");
  await expect(rows).toHaveText([/50 %/]);

  // The next end user of this browser does not get the draft.
  await page.goto(`${guarded.cluster.url(1)}/#/solve/twice`);
  await expect(editor).toContainText("return n * n");
  await page.evaluate(
    (token) => sessionStorage.setItem("quorun.token", token),
    await tokenOf("bob"),
  );
  await page.reload({ waitUntil: "commit" });
  await expect(editor).toContainText("pass");
  expect(refused).toEqual([]);
});

test("an author publishes a draft", async ({ ui }) => {
  await ui.open(guarded.cluster.url(1), "#/problems/p1010");
  await ui.signIn(guarded.tokens.submit);
  await ui.click("Edit");
  await expect(ui.page.getByLabel("Labels")).toHaveValue("math");
  await ui.page.getByLabel("Labels").fill("published\n even \n");
  await ui.confirm("Save");
  await expect(ui.page.locator(".facts")).toContainText("even, published");
});

test("the example site pages, searches and renders Markdown", async ({ page }) => {
  const site = await startSite(guarded.cluster, guarded.tokens.submit);
  const rows = page.getByRole("listitem");
  const follow = (name: string) => page.getByRole("link", { name }).first().click();
  const requested = new Set<string>();
  page.on("request", (request) => requested.add(new URL(request.url()).pathname));

  await page.goto(site);
  await expect(rows).toHaveCount(50);
  await expect(rows.last()).toContainText("Not tried");
  expect([...requested].filter((path) => path.startsWith("/v1/")).sort()).toEqual([
    "/v1/problems",
    "/v1/results",
  ]);
  await expectAccessible(page);
  await follow("odd");
  await expect(page.getByLabel("Label")).toHaveValue("odd");
  await follow("Next page");
  await expect(rows.first()).toContainText("Puzzle 1101");

  await page.getByLabel("Label").fill("");
  await page.getByLabel("Title").fill("puzzle 1000");
  await page.getByRole("button", { name: "Search" }).click();
  await expect(page.getByRole("main")).toContainText("No problem matches");
  await page.goto(`${site}/?label=math`);
  await expect(rows).toHaveText([/Double a number/]);

  await follow("Double a number");
  const statement = page.locator("#statement");
  await expect(statement.locator("code")).toHaveText("2 * n");
  await expect(statement).toContainText("<img src=x");
  await expect(statement.locator("a, img")).toHaveCount(1);
  await expect(statement.getByAltText("own")).toHaveJSProperty("naturalWidth", 9);
});

test("a problem without a signature is published unchanged, and opens", async ({ ui }) => {
  const { page } = ui;
  await send("PUT", "problems/verbatim", {
    tests: [{ stdin_base64: btoa("9007199254740993\r\n"), expected: "1" }],
    feedback: "first_failure",
    compile_args: { c: ["-g"] },
    time_factors: { python: 2 },
    keep_programs: false,
  });
  const read = async () =>
    (await send<{ content: object }>("GET", "problems/verbatim?include=content")).content;
  const before = await read();

  await ui.open(guarded.cluster.url(1), "#/problems/verbatim");
  await ui.signIn(guarded.tokens.submit);
  await ui.click("Edit");
  await page.getByLabel("Labels").fill("published");
  await ui.confirm("Save");
  await expect(page.locator(".facts")).toContainText("published");
  expect(await read()).toEqual({ ...before, labels: ["published"] });

  await page.goto(`${await startSite(guarded.cluster, guarded.tokens.submit)}/?problem=verbatim`);
  await expect(page.locator("#solution")).toBeVisible();
  await expect(page.locator("#examples")).toContainText("9007199254740993");
  await expect(page.locator("#language")).toHaveValue("python");
});
