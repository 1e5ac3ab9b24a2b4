import { expect, python, test } from "./fixtures.js";

test("jobs are listed, filtered, cancelled and run again", async ({ ui, cluster }) => {
  const { page } = ui;
  const source = "import time\nprint('begun', flush=True)\ntime.sleep(50)";
  await ui.write(cluster.url(2), { ...python(source), options: { wall: "60" } });
  await ui.run();
  await expect(ui.output).toHaveText("begun\n");
  await page.getByRole("link", { name: "Details" }).click();
  const cancel = async (): Promise<void> => {
    await expect(page.getByText("Running")).toBeVisible();
    await page.getByRole("button", { name: "Cancel job" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Cancel job" }).click();
    await expect(page.getByText("Cancelled", { exact: true })).toBeVisible();
  };
  await cancel();
  await page.reload();
  await expect(page.getByLabel("Output", { exact: true })).toHaveText("begun\n");
  await expect(page.locator(".measures")).toContainText(/Time[1-9]/);
  await expect(page.getByText("Attempt 1")).toBeVisible();
  await ui.expectAccessible();
  const first = page.url();
  await page.getByRole("button", { name: "Run again" }).click();
  await expect(page).not.toHaveURL(first);
  await expect(page.getByLabel("Output", { exact: true })).toHaveText("begun\n");
  await cancel();
  await page.getByRole("button", { name: "Open in the editor" }).click();
  await expect(page.locator(".cm-content")).toContainText("time.sleep(50)");
  await page.goBack();

  await page.getByRole("link", { name: "All jobs" }).click();
  const rows = page.locator("tbody tr");
  await expect(rows.first()).toContainText("Cancelled");
  await page.getByRole("button", { name: "Verdict" }).click();
  await page.getByLabel("Cancelled").check();
  await page.keyboard.press("Escape");
  await expect(rows).toHaveText([/Cancelled/, /Cancelled/]);
  await rows.getByRole("link").first().click();
  await page.getByRole("link", { name: "All jobs" }).click();
  await expect(page).toHaveURL(/verdict=cancelled/);
  await page.getByRole("button", { name: "Submitted" }).click();
  await page.getByLabel("Submitted after").fill("2020-02-20T12:00");
  await page.getByLabel("Submitted before").fill("2020-02-20T13:00");
  await page.keyboard.press("Escape");
  await expect(page.getByRole("main")).toContainText("No job matches these filters.");
  await page.getByRole("button", { name: "Clear filters" }).click();
  await expect(rows.first()).toBeVisible();
  await ui.expectAccessible();
});

test("nodes are drained and lead after a question", async ({ ui, cluster }) => {
  const { page } = ui;
  await ui.open(cluster.url(1), "#/cluster");
  const rows = page.getByRole("region", { name: "Nodes" }).locator("tbody tr");
  await expect(rows).toHaveCount(3);
  await expect(rows.filter({ hasText: "Ready" })).toHaveCount(3);
  await expect(rows.filter({ hasText: "Leader" })).toHaveCount(1);
  await ui.expectAccessible();

  const follower = rows.filter({ hasText: "Voter" }).first();
  const name = `Actions for node ${(await follower.getByRole("rowheader").innerText())[0]}`;
  const choose = async (action: string): Promise<void> => {
    await page.getByRole("button", { name }).click();
    await page.getByRole("button", { name: action }).click();
  };
  const row = rows.filter({ has: page.getByRole("button", { name }) });
  await choose("Make leader");
  await page.getByRole("dialog").getByRole("button", { name: "Make leader" }).click();
  await expect(row).toContainText("Leader");
  await choose("Drain");
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  await expect(row).toContainText("Draining");
  await choose("Resume");
  await expect(row).toContainText("Ready");
  await choose("Remove");
  await expect(page.getByRole("dialog")).toContainText("permanently?");
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  await expect(rows).toHaveCount(3);
});

test("languages are shown with their nodes, disabled and enabled", async ({ ui, cluster }) => {
  const { page } = ui;
  await ui.open(cluster.url(3), "#/languages");
  const perl = page.getByRole("group").filter({ hasText: "Perl" });
  await perl.locator("summary").click();
  await expect(perl.getByRole("listitem")).toHaveText([/Node 1/, /Node 2/, /Node 3/]);
  await ui.expectAccessible();
  await perl.getByRole("button", { name: "Disable" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Disable" }).click();
  await perl.getByRole("button", { name: "Enable" }).click();
  await expect(perl.getByRole("button", { name: "Disable" })).toBeVisible();
});

// One test for all pages, because a new browser context costs more than the checks of a page.
test("every page fits a phone and has no barriers", async ({ ui, cluster }) => {
  const { page } = ui;
  for (const name of [
    "Run",
    "Jobs",
    "Sessions",
    "Environments",
    "Problems",
    "Files",
    "Usage",
    "Cluster",
    "Languages",
    "API",
  ]) {
    await test.step(name, async () => {
      await page.setViewportSize({ width: 1440, height: 900 });
      await ui.open(cluster.url(1), `#/${name.toLowerCase()}`);
      await expect(page.getByRole("heading", { level: 1 })).toHaveText(name);
      await expect(ui.editor).toHaveCount(name === "Run" ? 1 : 0);
      await ui.expectAccessible();

      await page.setViewportSize({ width: 390, height: 844 });
      expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
      await ui.expectAccessible();
    });
  }
});

test("the files of the console are cached and allow no foreign code", async ({ cluster }) => {
  const url = cluster.url(1);
  const headers = { accept: "text/html", "accept-encoding": "gzip" };
  const page = await fetch(url, { headers });
  const policy = page.headers.get("content-security-policy") ?? "";
  expect(policy).toContain("script-src 'self'; style-src 'self'");
  expect(policy).not.toContain("unsafe");
  const tag = page.headers.get("etag") ?? "";
  const known = await fetch(url, { headers: { ...headers, "if-none-match": tag } });
  expect(known.status).toBe(304);
  const script = /src="([^"]+)"/.exec(await page.text())?.[1];
  const file = await fetch(new URL(script ?? "", url));
  expect(file.headers.get("cache-control")).toContain("immutable");
  expect(file.headers.get("content-type")).toContain("text/javascript");
  expect((await fetch(url)).headers.get("content-type")).toContain("text/plain");
});

test("the first page loads less than 500 KB", async ({ ui, cluster }) => {
  await ui.open(cluster.url(1));
  await expect(ui.page.locator(".cm-content")).toBeVisible();
  const loaded = await ui.page.evaluate(() =>
    (performance.getEntriesByType("resource") as PerformanceResourceTiming[])
      .filter(({ name }) => name.includes("/console/"))
      .reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0),
  );
  expect(loaded).toBeGreaterThan(0);
  expect(loaded).toBeLessThan(500_000);
});
