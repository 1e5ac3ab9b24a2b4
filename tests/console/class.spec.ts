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
  for (const choice of await ui.page.getByLabel("Show submitters the test that").all()) {
    await choice.check();
  }
  await ui.click("Save");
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
  await ui.edit('print(abs(int(input("a? ")) + int(input("b? "))))');
  // A shared problem would reject this option.
  await page.getByText("Options").click();
  await page.getByLabel("CPU time").fill("3");
  await page.getByRole("link", { name: "Problems" }).click();
  await page.getByRole("link", { name: "sum" }).click();
  expect(await page.getByLabel("Statement").innerText()).toBe(STATEMENT);
  expect(await page.getByRole("cell").locator("pre").allInnerTexts()).toEqual(["1\n2", "3"]);
  await expect(page.getByRole("button", { name: "Delete" })).toHaveCount(0);
  await page.getByRole("link", { name: "Run", exact: true }).click();
  await page.getByRole("tab", { name: "Tests", exact: true }).click();
  await page.getByLabel("Problem").selectOption("adminer/sum");
  await ui.click("Try the examples");
  await expect(ui.result).toContainText("Accepted");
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
  await page.getByRole("link", { name: "1 submission" }).click();
  await page.getByRole("link", { name: "Recent jobs" }).click();
  await expect(page.locator("tbody tr")).toHaveText([
    /50 %submiteradminer\/sum/,
    /Run for adminer\/sum/,
  ]);
  await page.getByLabel("Owner").fill("reader");
  await page.keyboard.press("Enter");
  await expect(main).toContainText("No job matches");
});

test("saving shows and drops nothing unasked", async ({ ui }) => {
  const { page } = ui;
  const send = (method: string, path: string, body?: object) =>
    guarded.cluster.send<{ content: object }>(guarded.tokens.admin, method, path, body);
  const kept = { statement: "Echo.", checker: "tokens", keep_programs: false, labels: ["kept"] };
  const secret = { stdin: "7", expected: "7" };
  const tests = [{ ...secret, hidden: true }];
  await send("PUT", "problems/echo", { ...kept, tests, limits: { cpu_ms: 1234 } });

  const typed = [secret, { stdin: "8", expected: "8" }];
  await ui.write(guarded.cluster.url(1), { ...python("# echo"), mode: "tests", tests: typed });
  await signIn(ui, guarded.tokens.admin);
  await ui.click("Save as a problem");
  await page.getByLabel("Name", { exact: true }).fill("echo");
  await ui.click("Save");
  await expect(page.getByRole("dialog").last()).toContainText("as does its checker");
  await ui.expectAccessible();
  await ui.click("Replace");
  await expect(page.getByRole("main")).toContainText("version 2");
  const { content } = await send("GET", "problems/echo?include=content");
  expect(content).toMatchObject({
    ...kept,
    tests: [{ hidden: true }, { hidden: true }],
    limits: { cpu_ms: 1234 },
  });

  await ui.click("Edit");
  await page.getByRole("dialog").getByText("Tests", { exact: true }).click();
  await ui.click("Add a hidden test");
  await ui.click("Save");
  await expect(page.getByRole("alert")).toContainText("Test 3 has neither");
  await ui.click("Remove Test 3");
  await ui.click("Remove Test 1");
  await page.getByLabel("Hidden").uncheck();
  await ui.click("Save");
  await ui.confirm("Delete and save");
  await expect(page.getByRole("main")).toContainText("version 3");
  await expect(ui.region("Tests").locator("tbody tr")).toHaveText(["Test 188"]);
  await send("DELETE", "problems/echo");
});

test("a task is read, begun, corrected and rejudged", async ({ ui, request }) => {
  const { page } = ui;
  const main = page.getByRole("main");
  const statement = page.getByRole("region", { name: "Statement" });
  const url = guarded.cluster.url(1);
  const outside: string[] = [];
  page.on("request", (own) => own.url().includes("elsewhere") && outside.push(own.url()));
  const put = async (format: string, text: string): Promise<void> => {
    const data = {
      statement: text,
      statement_format: format,
      pictures: [
        {
          name: "a b.svg",
          content: `<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30"><image href="${url}/elsewhere"/></svg>`,
        },
      ],
      shared_with: ["*"],
      starter: [{ name: "double.py", content: "print(4)  # begin here" }],
      tests: [{ expected: "4" }, { expected: "5", hidden: true }],
    };
    const headers = { authorization: `Bearer ${guarded.tokens.admin}` };
    expect((await request.put(`${url}/v1/problems/double`, { data, headers })).ok()).toBe(true);
  };
  await ui.write(url, python("# mine"));
  await signIn(ui, guarded.tokens.submit);
  const hostile = `<script>document.title = "ran"</script><img src="/elsewhere" onerror="ran()">
<a href="javascript:ran()" style="color: red">link</a><!-- secret -->`;
  for (const [format, text] of [
    ["markdown", `# Input\n\n*Print* the $x_1^2$th. ![](a%20b.svg)\n\n${hostile}`],
    [
      "html",
      `<title>secret</title><h3>Input</h3><em>Print</em> \\(x_1^2\\). <img src="./a b.svg">${hostile}`,
    ],
    [
      "latex",
      "\\begin{Input}\\emph{Print} $x_1^2$. \\includegraphics[width=1cm]{a b}% secret\n\\end{Input}",
    ],
  ] as const) {
    await put(format, text);
    await ui.open(url, "#/problems/double?owner=adminer");
    await page.reload();
    await expect(statement.locator("math msubsup")).toHaveCount(1);
    await expect(statement.getByRole("heading")).toHaveText("Input");
    await expect(statement.locator("em")).toHaveText("Print");
    await expect(statement.locator("script, a")).toHaveCount(0);
    await expect(statement.locator("img")).toHaveJSProperty("naturalWidth", 40);
    await expect(statement).not.toContainText(/secret|ran/);
  }
  expect(outside).toEqual([]);
  await ui.expectAccessible();
  await ui.click("Solve");
  await expect(page.locator(".cm-content")).toContainText("begin here");
  await ui.run();
  await expect(ui.region("Examples")).toContainText("Accepted");
  await ui.click("Submit");
  await expect(main).toContainText("Score 50 %");
  await ui.open(url, "#/problems");
  await expect(page.getByRole("row", { name: "double" })).toContainText("50 %");
  await expect(page.locator("thead")).not.toContainText(/Version|Changed/);

  await signIn(ui, guarded.tokens.admin);
  await ui.open(url, "#/problems/double");
  await ui.click("Edit");
  const dialog = page.getByRole("dialog");
  await ui.click("Remove a b.svg");
  const picture = `<svg xmlns="http://www.w3.org/2000/svg" width="50" height="30"/>`;
  await dialog
    .getByLabel("Add pictures")
    .setInputFiles({ name: "a b.svg", mimeType: "", buffer: Buffer.from(picture) });
  await dialog.getByText("Tests", { exact: true }).click();
  await dialog.getByLabel("Expected").last().fill("4");
  await ui.expectAccessible();
  // A colleague's edit of another field survives.
  const edit = (patch: object) =>
    guarded.cluster.send(guarded.tokens.admin, "PATCH", "problems/double", patch);
  await edit({ title: "By a colleague" });
  await ui.click("Save");
  await expect(main).toContainText(/By a colleague.*version 5/);
  await ui.click("Edit");
  await dialog.getByLabel("Title").fill("Mine");
  await edit({ title: "Double" });
  await ui.click("Save");
  await expect(dialog.last()).toContainText(/Somebody else has changed.*Title/);
  await ui.confirm("Cancel");
  await ui.confirm("Cancel");
  await expect(statement.locator("img")).toHaveJSProperty("naturalWidth", 50);
  await page.getByRole("link", { name: "Results" }).click();
  await expect(page.locator("tbody tr")).toHaveText([/submiter0.550 %Older version.*1 submission/]);
  await page.goBack();
  await ui.click("Rejudge");
  await ui.click("Start");
  await expect(main).toContainText("1 of 1 submission judged, 1 with a different result");
  await edit({ limits: { cpu_ms: 3000 } });
  await expect(main).toContainText("The problem has changed");
  await expect(page.getByRole("button", { name: "Apply" })).toHaveCount(0);
  await ui.click("Rejudge again");
  await ui.click("Start");
  await expect(main).toContainText("Not applied");
  await page.getByRole("link", { name: "All rejudgings" }).click();
  await expect(page.locator("tbody tr")).toHaveText([/Not applied/, /Out of date/]);
  await page.getByRole("link", { name: "double" }).first().click();
  await page.reload();
  await expect(page.locator("tbody tr")).toHaveText([/submiterWrong answer50 %Accepted100 %/]);
  await ui.expectAccessible();
  await ui.click("Program");
  await expect(dialog).toContainText("begin here");
  await ui.click("Close");
  await ui.click("Apply");
  await ui.confirm("Apply");
  await expect(main.getByRole("status")).toContainText("Applied");
  await ui.open(url, "#/jobs?owner=submiter&problem=double&verdict=wrong_answer");
  await expect(page.locator("tbody tr")).toHaveText([/Acceptedrejudged: 100 %/]);
  await ui.open(url, "#/problems/double");
  await page.getByRole("link", { name: "Results" }).click();
  const list = "Name,owner,token\nAl,submiter,quorun_1\nBo,absent,quorun_2";
  const roster = (name: string, buffer: Buffer): Promise<void> =>
    page.getByLabel("Add names").setInputFiles({ name, mimeType: "", buffer });
  await roster("ansi.csv", Buffer.from(list.replace("Bo", "Zoë"), "latin1"));
  await expect(page.getByRole("alert")).toContainText("in UTF-8");
  await roster("unicode.txt", Buffer.from(`\ufeff${list.replace("Bo", "Zoë")}`, "utf16le"));
  await expect(page.locator("tbody tr")).toHaveText([/submiterAl1100 %/, "absentZoë0–"]);
  await roster("list.csv", Buffer.from(list));
  await expect(page.locator("tbody tr")).toHaveText([/submiterAl1100 %/, "absentBo0–"]);
  await page.getByRole("link", { name: "100 %" }).click();
  await page.goBack();
  const saved = page.waitForEvent("download");
  await ui.click("Download CSV");
  expect(await readFile(await (await saved).path(), "utf8")).toMatch(
    /^\ufeffowner,Name,double,total,double submitted at\nsubmiter,Al,1,1,\S+Z\nabsent,Bo,,0,\n$/,
  );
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
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("test_secret");
  await ui.click("Cancel");
  await ui.click("calc.py");
  await ui.edit("def add(a, b): return a + b");
  await share(ui, "add");
  await expect(page.getByLabel("Hidden unit tests")).toContainText("test_secret.py");

  await signIn(ui, guarded.tokens.submit);
  await ui.edit(solution);
  await page.getByRole("tab", { name: "Tests", exact: true }).click();
  // The run has the problem although the page has not read it yet.
  await page.route(/\/v1\/problems\/add\?/, () => undefined);
  await page.getByLabel("Problem").selectOption("adminer/add");
  await ui.run();
  await expect(main).toContainText("No module named 'calc'");
  await rename(ui, "calc.py");
  await ui.run();
  await expect(main).toContainText("Score 25 %");
  await expect(main).not.toContainText("secret");
});
