/** Environments: builds, their logs, and their use. */
import { mkdir, writeFile } from "node:fs/promises";

import { Cluster } from "./cluster.js";
import { expect, test } from "./fixtures.js";

const STEPS = `
ARG WHO
COPY . /app
RUN echo "<b>hello $WHO</b>" | tee /app/greeting
`;

// Other tests count the jobs and files of the shared cluster.
let cluster: Cluster;
test.beforeAll(async () => {
  cluster = await Cluster.start(["--executor=docker"]);
});
test.afterAll(() => cluster.stop());

test("a directory is built, and sessions, jobs and problems use it", async ({ ui }, info) => {
  const { page } = ui;
  const bash = await fetch(`${cluster.url(1)}/v1/languages/bash`);
  const from = `FROM ${((await bash.json()) as { image: string }).image}`;
  const folder = info.outputPath("app");
  await mkdir(`${folder}/src`, { recursive: true });
  const files = {
    Dockerfile: from + STEPS,
    ".dockerignore": "**/*.log",
    "src/a.log": "",
    "src/b": "",
  };
  for (const [name, text] of Object.entries(files)) {
    await writeFile(`${folder}/${name}`, text);
  }
  await ui.write(cluster.url(1), {
    language: "bash",
    files: [{ name: "main.sh", content: "cat /app/greeting" }],
    mode: "tests",
    tests: [{ stdin: "", expected: "<b>hello Ada</b>" }],
  });
  await ui.open(cluster.url(1), "#/environments");
  await ui.click("New environment");
  await page.getByLabel("Choose a directory").setInputFiles(folder);
  await expect(page.getByLabel("Dockerfile")).toHaveValue(from + STEPS);
  await page.getByText("Options").click();
  await page.getByLabel("Arguments").fill("WHO");
  await ui.click("Build");
  await expect(page.getByRole("alert")).toContainText("is not NAME=VALUE");
  await ui.expectAccessible();
  await page.getByLabel("Arguments").fill("WHO=Ada");
  await ui.click("Build");
  const build = page.getByRole("region", { name: "Build", exact: true });
  await expect(build.getByRole("status")).toHaveText("Ready");
  await expect(build.getByLabel("Log")).toContainText("<b>hello Ada</b>");

  await ui.click("Start a session");
  await expect(page).toHaveURL(/#\/sessions\//);
  const session = `${cluster.url(2)}/v1/sessions/${page.url().split("/").at(-1)}`;
  const body = JSON.stringify({ command: "cat /app/greeting; ls /app/src" });
  const run = await fetch(`${session}/runs`, { method: "POST", body });
  expect(await run.json()).toMatchObject({ stdout: "<b>hello Ada</b>\nb\n" });
  await fetch(session, { method: "DELETE" });
  await page.goBack();
  const builtUrl = page.url();

  await page.getByRole("link", { name: "Run", exact: true }).click();
  await page.getByText("Options").click();
  const field = page.getByLabel("Environment", { exact: true });
  await field.fill("missing");
  await expect(page.locator("datalist option")).toHaveAttribute("value", "app");
  await ui.run();
  await expect(page.getByRole("alert")).toContainText("missing");
  await field.fill("app");
  await ui.run();
  await expect(ui.result).toContainText("Accepted");

  await page.getByRole("link", { name: "Details" }).click();
  const facts = page.locator(".facts");
  await expect(facts).toContainText("Environmentapp");
  await ui.click("Open in the editor");
  await expect(field).toHaveValue(/^app/);
  await ui.click("Save as a problem");
  await page.getByLabel("Name", { exact: true }).fill("greet");
  await ui.click("Save");
  await expect(facts).toContainText("Environmentapp");
  await ui.click("Edit");
  await field.clear();
  await ui.click("Save");
  await expect(facts).not.toContainText("Environment");
  await page.goto(builtUrl);

  // A step shows its output while it runs.
  await ui.click("New build");
  await expect(page.getByRole("dialog")).toContainText("app, 4 files");
  const mended = `${from}\nRUN echo $((6 * 7))x; sleep 600`;
  await page.getByLabel("Dockerfile").fill(mended);
  await ui.click("Build without this directory");
  await page.getByLabel("Choose a directory").setInputFiles(folder);
  await expect(page.getByRole("dialog")).toContainText("app, 4 files");
  await expect(page.getByLabel("Dockerfile")).toHaveValue(mended);
  await ui.click("Build");
  await ui.confirm("Replace");
  await expect(build.getByLabel("Log")).toContainText("42x");
  const builds = page.getByRole("region", { name: "Builds" }).locator("tbody tr");
  await expect(builds).toHaveText([/Building/, /Ready.*default/]);
  await expect(page.getByRole("button", { name: "Start a session" })).toBeDisabled();
  await page.setViewportSize({ width: 390, height: 844 });
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
  await ui.expectAccessible();

  await page.getByRole("link", { name: "All environments" }).click();
  await page.getByRole("link", { name: "app", exact: true }).click();
  await ui.click("Delete");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect(page.getByRole("main")).toContainText("No environments yet.");
});
