import { readFile } from "node:fs/promises";
import { deflateRawSync } from "node:zlib";

import { expect, python, test } from "./fixtures.js";

test("every language runs its example", async ({ ui, cluster }) => {
  const response = await fetch(`${cluster.url(1)}/v1/languages`);
  const { languages } = (await response.json()) as {
    languages: { name: string; offered: boolean; nodes: { state: string }[] }[];
  };
  const ready = languages.filter(({ nodes }) => nodes.every(({ state }) => state === "present"));
  expect(ready.length).toBeGreaterThan(process.env.EXECUTOR ? 0 : 16);
  // A busy host may need longer than usual to start a compiler.
  await ui.write(cluster.url(1), { language: "python", files: [], options: { wall: "30" } });
  for (const { name } of ready) {
    await test.step(name, async () => {
      await ui.page.getByLabel("Language").selectOption(name);
      await ui.run();
      await expect(ui.result).toContainText("Succeeded");
      // The extra image of Jest also reports on its test.
      await expect(ui.output).toHaveText(name === "jest" ? /^hello$/m : "hello\n");
    });
  }
});

test("the death of the leader is not noticed", async ({ ui, cluster }) => {
  const leader = await cluster.leader();
  const source = `import time
for line in range(1, 16):
    print("line", line, flush=True)
    time.sleep(0.2)
`;
  const problem = `${cluster.url(leader)}/v1/problems/late`;
  const data = { statement: "*Late*", statement_format: "markdown", tests: [{ expected: "" }] };
  await expect(await ui.page.request.put(problem, { data })).toBeOK();
  const preloaded = ui.page.waitForEvent("requestfinished", (sent) =>
    sent.url().includes("/markup-"),
  );
  await ui.write(cluster.url(leader), python(source));
  await ui.run();
  await expect(ui.output).toContainText("line 3");
  await preloaded;
  await cluster.kill(leader);
  const lines = Array.from({ length: 15 }, (_, n) => `line ${n + 1}\n`);
  await expect(ui.result).toContainText("Succeeded");
  await expect(ui.output).toHaveText(lines.join(""));
  await expect(ui.page.getByRole("alert")).toHaveCount(0);
  // The console goes on without the node that served it.
  await ui.page.getByRole("textbox", { name: "Input" }).fill("x");
  await ui.run();
  await expect(ui.output).toContainText("line 1");
  await ui.open(cluster.url(leader), "#/solve/late");
  await expect(ui.region("Statement").locator("em")).toHaveText("Late");
  await ui.page.getByRole("link", { name: "API" }).click();
  const docs = await ui.page.getByRole("link", { name: "at another node" }).getAttribute("href");
  await expect(await ui.page.request.get(docs ?? "")).toBeOK();

  cluster.startNode(leader);
  await cluster.ready(leader);
  await expect(await ui.page.request.delete(problem)).toBeOK();
});

test("a program reads what is typed into its terminal", async ({ ui, cluster }) => {
  const source = 'name = input("Name? ")\nprint("\\x1b[1mHello,", name)';
  await ui.write(cluster.url(1), { ...python(source), mode: "terminal" });
  await ui.run();
  const terminal = ui.page.locator(".terminal-pane");
  await expect(terminal).toContainText("Name?");
  await ui.page.keyboard.type("Ada\n");
  await expect(terminal).toContainText("Hello, Ada");
  await expect(ui.result).toContainText("Succeeded");

  await ui.page.getByRole("link", { name: "Details" }).click();
  await ui.click("Run again");
  await expect(terminal).toContainText("Name?");
  await ui.click("Stop");
  await ui.page.getByLabel("Language").selectOption("c");
  await ui.edit("int main() { return missing; }");
  await ui.run();
  await expect(ui.page.getByLabel("Compiler", { exact: true })).toContainText("undeclared");
});

test("missing input is marked and explained", async ({ ui, cluster }) => {
  const { page } = ui;
  await ui.write(cluster.url(1), python('# greets\nname = input("Name? ")\nprint(name)'));
  await ui.run();
  await expect(page.locator(".cm-error")).toHaveText('name = input("Name? ")');
  await ui.expectAccessible();
  await ui.click("Run in the terminal");
  await expect(page.locator(".terminal-pane")).toContainText("Name?");
  await expect(page.locator(".cm-error")).toHaveCount(0);
  await page.keyboard.type("Ada\n");
  await expect(ui.result).toContainText("Succeeded");
  await page.getByLabel("Language").selectOption("bash");
  await expect(ui.result).toBeEmpty();
});

test("the program is downloaded", async ({ ui, cluster }) => {
  await ui.write(cluster.url(1), python("print('Zoë')"));
  const saved = ui.page.waitForEvent("download");
  await ui.click("Download main.py");
  expect((await saved).suggestedFilename()).toBe("main.py");
  expect(await readFile(await (await saved).path(), "utf8")).toBe("print('Zoë')");
});

test("test cases show what differs", async ({ ui, cluster }) => {
  await ui.write(cluster.url(1), {
    ...python("print(sum(map(int, input().split())))"),
    mode: "tests",
    tests: [
      { stdin: "1 2", expected: "3" },
      { stdin: "2 2", expected: "5" },
    ],
  });
  await ui.run();
  await expect(ui.result).toContainText("Wrong answer");
  await expect(ui.page.getByText("1 of 2 tests passed")).toBeVisible();
  const difference = ui.page.getByRole("row").filter({ has: ui.page.getByRole("cell") });
  await expect(difference).toHaveText(["54"]);
  await ui.expectAccessible();
});

test("lines that the checker tolerates are not marked", async ({ ui, cluster }) => {
  const tests = [{ stdin: "", expected: "1 2\n0.5\n7" }];
  const source = "print('1   2', '0.5000000001', 8, sep='\\n')";
  await ui.write(cluster.url(1), { ...python(source), mode: "tests", tests });
  await ui.page.getByLabel("Compare").selectOption("floats");
  await ui.run();
  await expect(ui.page.locator("tr.different")).toHaveText(["78"]);
});

test("a difference far behind is shown", async ({ ui, cluster }) => {
  const expected = Array.from({ length: 1000 }, (_, n) => (n === 700 ? "other" : `${n}`));
  await ui.write(cluster.url(1), {
    ...python("for n in range(1000): print(n)"),
    mode: "tests",
    tests: [{ stdin: "", expected: expected.join("\n") }],
  });
  await ui.run();
  const rows = ui.page.getByRole("row");
  await expect(rows.filter({ hasText: "other700" })).toBeVisible();
  await expect(rows.filter({ hasText: "equal lines" })).toHaveText([/697/, /296/]);
});

test("pictures and files are shown", async ({ ui, cluster }) => {
  const source = `picture = '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="20"><script>alert(1)</script></svg>'
open("plot.svg", "w").write(picture)
open("data.csv", "w").write("a,b\\n1,2\\n")`;
  await ui.write(cluster.url(1), python(source));
  await ui.run();
  const picture = ui.page.getByAltText("Image plot.svg");
  await expect(picture).toBeVisible();
  expect(await picture.evaluate((image: HTMLImageElement) => image.naturalWidth)).toBe(40);
  await expect(ui.page.getByLabel("data.csv", { exact: true })).toHaveText("a,b\n1,2\n");
});

test("files of the computer are part of the program", async ({ ui, cluster }) => {
  const { page } = ui;
  await ui.write(cluster.url(1), python("print(open('data.txt').read())"));
  const dialog = page.getByRole("dialog");
  const choose = async (name: string, text: string): Promise<void> => {
    const buffer = Buffer.from(text, "latin1");
    await dialog.getByLabel("Choose files").setInputFiles({ name, mimeType: "", buffer });
  };
  await page.getByRole("button", { name: "Add a file" }).click();
  await choose("main.py", "");
  await expect(dialog.getByRole("alert")).toHaveText("A file named main.py already exists.");
  await ui.expectAccessible();
  await choose("data.txt", "from the computer");
  await expect(dialog).toHaveCount(0);
  await ui.run();
  await expect(ui.output).toHaveText("from the computer\n");
});

test("large, binary and stored files are a program's files and its input", async ({
  ui,
  cluster,
}) => {
  const { page } = ui;
  const source = "import sys\nprint(len(sys.stdin.buffer.read()), open('a.png', 'rb').read())";
  const file = (name: string, buffer: Buffer) => ({ name, mimeType: "", buffer });
  await ui.open(cluster.url(1), "#/run");
  await page.getByLabel("Language").selectOption("python");
  await ui.edit(source);
  await page.getByLabel("Choose a file").setInputFiles(file("big.txt", Buffer.alloc(5e6, "x")));
  await expect(ui.region("Input")).toContainText("The stored file big.txt");
  await ui.click("Add a file");
  await page.getByLabel("Choose files").setInputFiles(file("a.png", Buffer.of(0x89, 13, 10)));
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await page.reload();
  await ui.run();
  await expect(ui.output).toHaveText("5000000 b'\\x89\\r\\n'\n");

  await page.getByRole("link", { name: "Details" }).click();
  await expect(page.getByRole("main")).toContainText("The stored file big.txt");
  await ui.click("Open in the editor");
  await ui.click("Type instead");
  await ui.click("Stored file");
  await ui.expectAccessible();
  await ui.click("a.png 3 bytes");
  await ui.run();
  await expect(ui.output).toHaveText(/^3 b/);

  const { jobs } = await cluster.send<{ jobs: { id: string }[] }>("", "GET", "jobs?limit=2");
  for (const { id } of jobs) {
    await cluster.send("", "DELETE", `jobs/${id}?purge=true`);
  }
});

test("a limit that is too high is named like its option", async ({ ui, cluster }) => {
  await ui.write(cluster.url(1), { ...python("print(1)"), options: { wall: "99999" } });
  await ui.run();
  await expect(ui.page.getByRole("alert")).toHaveText(/^Wall time, s: at most \d+$/);
  await ui.page.getByText("Options").click();
  await ui.page.getByLabel("Wall time").fill("0");
  await ui.run();
  await expect(ui.page.getByRole("alert")).toHaveText("Wall time, s: at least 0.001");
});

test("on a phone, the output comes into view", async ({ ui, cluster }) => {
  await ui.page.setViewportSize({ width: 390, height: 600 });
  await ui.write(cluster.url(1), python("print('here')"));
  await expect(ui.page.getByText("to see the output here")).not.toBeInViewport({ ratio: 1 });
  await ui.run();
  await expect(ui.output).toHaveText("here\n");
  await expect(ui.output).toBeInViewport({ ratio: 1 });
});

test("hostile output is text, and the page stays quick", async ({ ui, cluster }) => {
  const source = `print("<script>document.title = 'taken'</script><img src=x onerror=alert(1)>")
print("\\x1b]0;taken\\x07\\x1b[2J\\x1b[31mred")
for line in range(60000):
    print("x" * 68)`;
  await ui.write(cluster.url(1), { ...python(source), options: { output: "4096" } });
  await ui.run();
  await expect(ui.result).toContainText("Succeeded");
  await expect(ui.output).toContainText("<script>document.title = 'taken'</script>");
  await expect(ui.output).toContainText("␛]0;taken␇␛[2Jred");
  await expect(ui.page).toHaveTitle("Run · Quorun");
  const shown = await ui.output.evaluate((output) => output.textContent?.length ?? 0);
  expect(shown).toBeGreaterThan(4_000_000);
  await ui.page.getByRole("link", { name: "Jobs", exact: true }).click();
  await expect(ui.page.getByRole("heading", { name: "Jobs" })).toBeVisible();
});

test("a program survives a reload and is shared by a link", async ({ ui, cluster, context }) => {
  await ui.write(cluster.url(1), { ...python("print(input()[::-1])"), stdin: "terces" });
  await ui.run();
  await expect(ui.output).toHaveText("secret\n");
  await ui.page.reload();
  await expect(ui.page.locator(".cm-content")).toHaveText("print(input()[::-1])");
  await expect(ui.output).toHaveText("secret\n");
  await ui.page.getByRole("button", { name: "Share" }).click();
  const field = ui.page.getByLabel("Link");
  await expect(field).not.toHaveValue("");
  const link = await field.inputValue();

  const other = await context.newPage();
  const asked: string[] = [];
  other.on("request", (request) => asked.push(request.url()));
  await other.goto(link);
  await expect(other.locator(".cm-content")).toHaveText("print(input()[::-1])");
  await expect(other.getByRole("textbox", { name: "Input" })).toHaveValue("terces");
  expect(asked.filter((url) => url.includes("program="))).toEqual([]);
});

test("a link keeps the user's program, and a damaged one does no harm", async ({ ui, cluster }) => {
  const { page } = ui;
  const editor = page.locator(".cm-content");
  const follow = async (program: string): Promise<void> => {
    await page.evaluate((link) => {
      location.hash = link;
    }, `#/run?program=${program}`);
    await expect(page).toHaveURL(/#\/run$/);
  };
  const pack = (program: unknown): string =>
    deflateRawSync(JSON.stringify(program)).toString("base64url");
  await ui.open(cluster.url(1), "#/run?program=%");
  await expect(ui.page.getByRole("alert")).toContainText("The link is damaged");
  await expect(editor).toContainText("hello");

  await editor.click();
  await page.keyboard.press("Control+End");
  await page.keyboard.type("# mine");
  await follow(pack(python("print('theirs')")));
  await expect(editor).toHaveText("print('theirs')");
  await follow(pack({ language: 5, files: [null, { name: "x.py" }], tests: 7, options: null }));
  await expect(editor).toHaveText("");
  await page.getByRole("button", { name: "Restore it" }).click();
  await expect(editor).toContainText("# mine");
  await page.reload();
  await expect(editor).toContainText("# mine");
  await expect(page.getByRole("button", { name: "Restore it" })).toHaveCount(0);
});

test("a program is written and run with the keyboard alone", async ({ ui, cluster }) => {
  await ui.write(cluster.url(1), python(""));
  const { keyboard } = ui.page;
  const editor = ui.page.locator(".cm-content");
  await expect(editor).toBeVisible();
  while (!(await editor.evaluate((element) => element.matches(":focus")))) {
    await keyboard.press("Tab");
  }
  await keyboard.type("print(6 * 7, *open(0))");
  await keyboard.press("Control+Enter");
  await expect(ui.output).toHaveText("42\n");
  // Tab indents, and leaves the editor behind Escape.
  await keyboard.press("Escape");
  await keyboard.press("Tab");
  await expect(ui.page.getByRole("tab", { name: "Input" })).toBeFocused();
  await keyboard.press("Tab");
  await keyboard.type("sheep");
  await keyboard.press("Control+Enter");
  await expect(ui.output).toHaveText("42 sheep\n");
  await keyboard.press("Shift+Tab");
  await keyboard.press("ArrowRight");
  await expect(ui.page.getByRole("tab", { name: "Terminal" })).toHaveAttribute(
    "aria-selected",
    "true",
  );
});
