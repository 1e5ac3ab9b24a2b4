/** Stored files and problems. */
import { readFile } from "node:fs/promises";

import type { Route } from "@playwright/test";

import { expect, test } from "./fixtures.js";

/** A name that would change the page if it were not shown as text. */
const NAME = "<img src=x onerror=alert(1)>.txt";

test("files are uploaded, found, saved and deleted", async ({ ui, cluster }) => {
  const { page } = ui;
  // Earlier tests with this cluster have stored files, and left sessions that need them.
  const sessions = `${cluster.url(1)}/v1/sessions`;
  const left = (await (await fetch(sessions)).json()) as { sessions: { id: string }[] };
  for (const { id } of left.sessions) {
    expect((await fetch(`${sessions}/${id}`, { method: "DELETE" })).status).toBe(204);
  }
  const all = `${cluster.url(1)}/v1/files`;
  const earlier = (await (await fetch(all)).json()) as { files: { sha256: string }[] };
  for (const { sha256 } of earlier.files) {
    expect((await fetch(`${all}/${sha256}`, { method: "DELETE" })).status).toBe(204);
  }
  await ui.open(cluster.url(1), "#/files");
  const main = page.getByRole("main");
  await expect(main).toContainText("No files yet.");

  // The first upload waits until its progress was looked at. Then it is cut off and sent again.
  let cut: () => void = () => undefined;
  const looked = new Promise<void>((resolve) => (cut = resolve));
  const cutOff = async (route: Route): Promise<void> => {
    await looked;
    await route.abort();
  };
  await page.route("**/v1/files", cutOff, { times: 1 });
  const files = [
    { name: NAME, mimeType: "text/plain", buffer: Buffer.from("1 2 3\n") },
    { name: "empty.bin", mimeType: "", buffer: Buffer.alloc(0) },
  ];
  await page.getByLabel("Upload files…").setInputFiles(files);
  await expect(page.getByRole("progressbar", { name: NAME })).toBeVisible();
  await ui.expectAccessible();
  cut();

  const rows = main.locator("tbody tr");
  await expect(rows).toHaveCount(2);
  await expect(page.getByRole("complementary", { name: "Transfers" })).toHaveCount(0);
  await page.getByLabel("Name or SHA-256").fill("onerror");
  await expect(rows).toHaveCount(1);
  await expect(rows).toContainText(NAME);
  await expect(rows).toContainText(/in (29|30)/);
  await ui.expectAccessible();

  const saved = page.waitForEvent("download");
  const actions = page.getByRole("button", { name: `Actions for ${NAME}` });
  await actions.click();
  await page.getByRole("button", { name: "Download" }).click();
  expect(await readFile(await (await saved).path(), "utf8")).toBe("1 2 3\n");

  await actions.press("Enter");
  await page.getByRole("button", { name: "Delete" }).press("Enter");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect(main).toContainText("No file matches.");
  await page.getByLabel("Name or SHA-256").fill("");
  await expect(rows).toHaveCount(1);
});

test("an upload that fails says why", async ({ ui, cluster }) => {
  const { page } = ui;
  await ui.open(cluster.url(2), "#/files");
  const problem = { detail: "the file is too large", status: 413 };
  await page.route("**/v1/files", (route) => route.fulfill({ status: 413, json: problem }));
  const file = { name: "large.bin", mimeType: "", buffer: Buffer.from("x") };
  await page.getByLabel("Upload files…").setInputFiles(file);
  await expect(page.getByRole("alert")).toHaveText("large.bin: The file is too large");
  await page.getByRole("button", { name: "Close" }).click();
  await expect(page.getByRole("alert")).toHaveCount(0);
});

test("a problem is shown, solved and deleted", async ({ ui, cluster }) => {
  const { page } = ui;
  const problem = {
    title: "<b>Sum</b>",
    tests: [
      { name: "sample", stdin: "1 2", expected: "3", group: "secret/1" },
      { stdin: "3 4", expected: "7" },
    ],
    groups: [{ name: "secret/1", points: 30, aggregation: "min" }],
    checker: "tokens",
    limits: { cpu_ms: 1500 },
    time_factors: { python: 2 },
  };
  await ui.open(cluster.url(3));
  const body = JSON.stringify(problem);
  const stored = await fetch(`${cluster.url(1)}/v1/problems/sum`, { method: "PUT", body });
  expect(stored.status).toBeLessThan(300);

  await page.getByRole("link", { name: "Problems" }).click();
  await page.getByRole("button", { name: "Add a problem" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText(`--url ${cluster.url(3)}`);
  await ui.expectAccessible();
  await dialog.getByRole("button", { name: "Close" }).click();
  await expect(page.getByRole("main").locator("tbody tr")).toContainText("<b>Sum</b>");
  await page.getByRole("link", { name: "sum" }).press("Enter");
  await expect(page.getByRole("heading", { name: "<b>Sum</b>" })).toBeVisible();
  const main = page.getByRole("main");
  await expect(main).toContainText("1.5 s");
  await expect(main).toContainText("2 times");
  await expect(page.getByRole("region", { name: "Test groups" })).toContainText("secret/1");
  await expect(page.getByRole("region", { name: "Tests" }).locator("tbody tr")).toHaveCount(2);
  await ui.expectAccessible();

  await ui.click("Solve");
  await ui.edit("print(sum(map(int, input().split())))");
  await ui.expectAccessible();
  await ui.click("Submit");
  await expect(ui.region("Submission")).toContainText("2 of 2 tests passed");

  await page.getByRole("link", { name: "About" }).click();
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect(main).toContainText("No problems yet.");
});
