/** A teacher shares problems, and a student solves them in the same browser. */
import { readFile } from "node:fs/promises";

import { type Console, expect, guardedCluster, python, test } from "./fixtures.js";

const guarded = guardedCluster();

const STATEMENT = "Add <b>two</b> numbers.\nEach has its own line.";

/** Signs in as if the former user had left without signing out. */
async function signIn({ page }: Console, token: string): Promise<void> {
  await page.evaluate(() => sessionStorage.removeItem("quorun.token"));
  await page.reload();
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Run", exact: true }).click();
}

async function share(ui: Console, name: string): Promise<void> {
  await ui.click("Save as a problem");
  await ui.page.getByLabel("Name", { exact: true }).fill(name);
  await ui.page.getByLabel("Statement").fill(STATEMENT);
  await ui.page.getByLabel("Shared with").fill("*");
  await ui.click("Save");
}

async function edit({ page }: Console, source: string): Promise<void> {
  await page.locator(".cm-content").press("Control+a");
  await page.keyboard.press("Delete");
  await page.keyboard.insertText(source);
}

async function rename(ui: Console, name: string): Promise<void> {
  await ui.click("Rename main.py");
  await ui.page.getByLabel("Name", { exact: true }).fill(name);
  await ui.page.keyboard.press("Enter");
}

test("test cases are shared, solved and graded", async ({ ui }) => {
  const { page } = ui;
  const main = page.getByRole("main");
  const editor = page.locator(".cm-content");
  const tests = [
    { stdin: "1\n2", expected: "3" },
    { stdin: "-700\n2", expected: "-698" },
  ];
  await ui.write(guarded.cluster.url(1), { ...python("# solution"), mode: "tests", tests });
  await signIn(ui, guarded.tokens.admin);
  await page.getByLabel("Hidden").last().check();
  await share(ui, "sum");
  await expect(main).toContainText("Everybody");
  await page.goBack();
  await page.getByLabel("Compare").selectOption("contains");
  await share(ui, "sum");
  await ui.click("Replace");
  await expect(main).toContainText("version 2");

  await signIn(ui, guarded.tokens.submit);
  await expect(editor).toContainText("hello");
  await edit(ui, 'print(abs(int(input("a? ")) + int(input("b? "))))');
  // A shared problem would reject this option.
  await page.getByText("Options").click();
  await page.getByLabel("CPU time").fill("3");
  await page.getByRole("link", { name: "Problems" }).click();
  await page.getByRole("link", { name: "sum" }).click();
  expect(await page.getByLabel("Statement").innerText()).toBe(STATEMENT);
  expect(await page.getByRole("cell").locator("pre").allInnerTexts()).toEqual(["1\n2", "3"]);
  await expect(page.getByRole("button", { name: "Delete" })).toHaveCount(0);
  await ui.click("Submit a solution");
  await ui.run();
  await expect(main).toContainText("Score 50 %");
  await expect(main).toContainText("Only the owner of the problem sees");

  await signIn(ui, guarded.tokens.admin);
  await ui.open(guarded.cluster.url(1), "#/results?problem=sum");
  await expect(page.locator("tbody tr")).toHaveText([/submiter.*50 %/]);
  await ui.expectAccessible();
  const saved = page.waitForEvent("download");
  await ui.click("Download CSV");
  expect(await readFile(await (await saved).path(), "utf8")).toContain("submiter,0.5");
  await page.getByRole("link", { name: "1 job" }).click();
  await expect(page.locator("tbody tr")).toHaveText([/50 %submiteradminer\/sum/]);
  await page.getByLabel("Owner").fill("reader");
  await page.keyboard.press("Enter");
  await expect(main).toContainText("No job matches");
});

test("unit tests are shared and solved", async ({ ui }) => {
  const { page } = ui;
  const main = page.getByRole("main");
  const solution = "def add(a, b): return abs(a + b)";
  const file = (name: string, check: string) => ({
    name: `test_${name}.py`,
    mimeType: "",
    buffer: Buffer.from(`from calc import add\ndef test_${name}(): assert ${check}`),
  });
  await ui.write(guarded.cluster.url(1), { ...python(solution), mode: "unit" });
  await signIn(ui, guarded.tokens.admin);
  await rename(ui, "calc.py");
  await ui.click("Add a file");
  await page
    .getByLabel("Choose files")
    .setInputFiles([file("small", "add(1, 2) == 3"), file("secret", "add(-5, 2) == -3")]);
  await page.getByLabel("Role of test_secret.py").selectOption("Hidden tests");
  await page.getByText("Options").click();
  await page.getByLabel("Weights").fill("test_secret=3");
  await ui.run();
  await expect(page.getByLabel("Message")).toContainText("assert 3 == -3");
  await ui.expectAccessible();
  await share(ui, "add");
  await expect(page.getByLabel("Hidden unit tests")).toContainText("test_secret.py");

  await signIn(ui, guarded.tokens.submit);
  await edit(ui, solution);
  await page.getByRole("tab", { name: "Tests", exact: true }).click();
  await page.getByLabel("Problem").selectOption("adminer/add");
  await ui.run();
  await expect(main).toContainText("No module named 'calc'");
  await rename(ui, "calc.py");
  await ui.run();
  await expect(main).toContainText("Score 25 %");
  await expect(main).not.toContainText("secret");
});
