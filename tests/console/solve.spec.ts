/** The page for solving, as a learner sees shared problems, and jobs that return to the editor. */
import { type Console, expect, guardedCluster, test } from "./fixtures.js";

const guarded = guardedCluster();

test.use({ viewport: { width: 1366, height: 768 } });

interface Job {
  id: string;
  verdict: string;
  submission: object;
}

/** Sends a request as the author. */
async function send(method: string, path: string, body?: object): Promise<Job> {
  return guarded.cluster.send(guarded.tokens.admin, method, path, body);
}

async function signIn({ page }: Console, token: string): Promise<void> {
  await page.addInitScript((text) => sessionStorage.setItem("quorun.token", text), token);
}

/** Shares a problem, and opens it as a learner. */
async function begin(ui: Console, name: string, problem: object): Promise<void> {
  await send("PUT", `problems/${name}`, { ...problem, shared_with: ["*"] });
  await signIn(ui, guarded.tokens.submit);
  await ui.open(guarded.cluster.url(1), `#/solve/${name}?owner=adminer`);
}

const signature = {
  name: "pick",
  parameters: [
    { name: "nums", type: "long[]" },
    { name: "index", type: "int" },
  ],
  returns: "long",
};
const pick = (body: string): string =>
  `class Solution:\n    def pick(self, nums, index):\n        ${body}`;

test("a function is tried, corrected and submitted", async ({ ui }) => {
  const { page, editor } = ui;
  const right = pick("return nums[index]");
  await begin(ui, "pick", {
    statement: "Return the item.\n".repeat(60),
    signature,
    tests: [
      { arguments: [[5, 6], 1], returns: 6 },
      { arguments: [[7], 0], returns: 7, hidden: true },
    ],
    solution: { language: "python", source: right },
    keep_solution: true,
  });
  const examples = ui.region("Examples");
  const own = ui.region("Your cases");
  await expect(editor).toContainText("def pick(self, nums");

  await ui.edit(pick('print("<b>"); return nums[0]'));
  await ui.run();
  await expect(examples.locator("details section")).toHaveText([
    /^nums\[5, ?6\]$/,
    "index1",
    "Returned5",
    "Expected6",
    "Printed<b>",
  ]);
  await expect(examples.getByLabel("Expected")).toBeInViewport();
  const [task, code, tests] = await Promise.all(
    [ui.region("Task"), page.locator(".editor-panel"), ui.region("Tests")].map((panel) =>
      panel.boundingBox(),
    ),
  );
  expect(task?.height).toBeGreaterThan(650);
  expect(code?.height).toBeGreaterThan(280);
  expect(tests?.x).toBe(code?.x);
  await ui.expectAccessible();

  await ui.edit(pick("return nums[9]"));
  await page.keyboard.press("Control+Enter");
  await expect(examples.locator(".failure")).toContainText("IndexError: list index out of range");
  await expect(page.locator(".cm-error")).toHaveText("return nums[9]");

  await ui.edit(right);
  await page.getByRole("tab", { name: "Cases" }).click();
  await ui.click("Add a case");
  const nums = page.getByRole("textbox", { name: "nums" });
  for (const [written, shown] of [
    ["[1], [2]", "Case 1: nums should be one JSON value"],
    ['[1, "2"]', /Case 1: nums\[1\] .*long/],
    ["[1, 9007199254740993]", "Returned9007199254740993Expected9007199254740993"],
  ] as const) {
    await page.getByRole("tab", { name: "Cases" }).click();
    await nums.fill(written);
    await ui.run();
    await expect(own).toContainText(shown);
  }
  await ui.click("Submit");
  await expect(ui.region("Submission")).toContainText("2 of 2 tests passed");
  await expect(ui.region("Submission").locator("dt").first()).toHaveText("Runtime");

  await page.getByLabel("Language").selectOption("java");
  await expect(editor).toContainText("long pick(long[] nums, int index)");
  await ui.edit("// later");
  await page.reload();
  await expect(editor).toHaveText("// later");
  await ui.click("Reset to starter code");
  await expect(editor).toContainText("long pick(");
  await ui.click("Restore it");
  await expect(editor).toHaveText("// later");
  await ui.click("Case 1");
  await expect(nums).toHaveValue("[1, 9007199254740993]");
  await page.getByLabel("Language").selectOption("python");
  await expect(editor).toContainText("return nums[index]");

  await ui.edit("# spoiled");
  await page.setViewportSize({ width: 390, height: 844 });
  await page.getByRole("tab", { name: "Submissions" }).click();
  const submissions = ui.region("Task").locator("summary");
  await expect(submissions).toHaveText([/Accepted100 %Python/]);
  await submissions.click();
  await ui.click("Open in the editor");
  await expect(editor).toContainText("return nums[index]");
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
  await ui.expectAccessible();

  await page.getByRole("link", { name: "Jobs" }).click();
  for (const cell of [/^Python/, /^[\d.]+ m?s$/, /ago|now/]) {
    await expect(page.locator("tbody tr").first().getByText(cell)).toBeInViewport({ ratio: 1 });
  }
  await expect(page.getByRole("link", { name: /Open job.*Accepted/ }).first()).toBeVisible();
});

test("Submit shows the failing case, and Run names invalid input", async ({ ui }) => {
  await begin(ui, "taught", {
    signature,
    feedback: "first_failure",
    compile_args: { cpp: ["-g1"] },
    tests: [
      { arguments: [[5, 6], 1], returns: 6 },
      { arguments: [[7001], 0], returns: 7001, hidden: true },
      { arguments: [[8002], 0], returns: 8002, hidden: true },
    ],
    solution: {
      language: "python",
      source: pick('assert nums, "invalid input: nums is empty"; return nums[index]'),
    },
    keep_solution: true,
  });
  await ui.edit(pick("return nums[1] if nums else 0"));
  await ui.click("Add a case");
  await ui.page.getByRole("textbox", { name: "nums" }).fill("[]");
  await ui.run();
  await expect(ui.region("Your cases")).toContainText(/Invalid input.*nums is empty/);
  await expect(ui.region("Your cases")).not.toContainText("Internal error");

  await ui.click("Submit");
  const result = ui.region("Submission");
  await expect(result).toContainText(/IndexError.*nums\[7001\]/s);
  await ui.expectAccessible();
  await result.getByText("Test 3").click();
  await expect(result).toContainText("Only the owner");
  await expect(result).not.toContainText("8002");

  await ui.page.getByRole("link", { name: "About" }).click();
  await expect(ui.page.locator(".facts")).toContainText("Stop at the first failed test");
});

test("a query shows its tables", async ({ ui }) => {
  const columns = [{ name: "name", type: "string" }];
  await begin(ui, "names", {
    signature: { tables: [{ name: "Person", columns }], columns },
    tests: [{ arguments: [[['A, "B]'], [null]]], returns: [['A, "B]']] }],
  });
  await expect(ui.page.getByLabel("Language")).toHaveValue("sqlite");
  await ui.edit("select name from Person");
  await ui.run();
  const rows = (table: string) => ui.region("Examples").getByLabel(table).getByRole("row");
  await expect(rows("Person")).toHaveText(["name", '"A, \\"B]"', "null"]);
  await expect(rows("Returned")).toHaveText(["name", '"A, \\"B]"', "null"]);
  await expect(rows("Expected")).toHaveText(["name", '"A, \\"B]"']);
});

test("a program has its author's starters, and reads the learner's input", async ({ ui }) => {
  const { page, editor } = ui;
  await begin(ui, "echo", {
    starter: [
      { name: "main.py", content: "# in Python" },
      { name: "main.sh", content: "tr a-z A-Z" },
    ],
    tests: [{ stdin: "a", expected: "A", hidden: true }],
  });
  await page.getByLabel("Language").selectOption("bash");
  await ui.click("Add a case");
  await page.getByRole("textbox", { name: "Input" }).fill("mine");
  await ui.run();
  await expect(ui.region("Your cases").getByLabel("Printed")).toHaveText("MINE");
  await expect(ui.region("Your cases")).not.toContainText(/Accepted|passed/);

  await page.getByRole("link", { name: "Run", exact: true }).click();
  await page.getByRole("tab", { name: "Tests", exact: true }).click();
  await page.getByLabel("Problem").selectOption("adminer/echo");
  await expect(editor).toHaveText("# in Python");
  await page.getByLabel("Language").selectOption("bash");
  await expect(editor).toHaveText("tr a-z A-Z");
  await ui.edit("cat");
  await ui.click("Open with the statement");
  await expect(ui.region("Task")).toBeVisible();
  await expect(editor).toHaveText("cat");
});

test("a broken checker gives no score", async ({ ui }) => {
  const checker = { type: "program", language: "bash", source: "exit 99" };
  await begin(ui, "broken", { checker, tests: [{ expected: "1" }] });
  await ui.click("Submit");
  await expect(ui.region("Submission")).toContainText("Internal error");
  await ui.page.getByRole("tab", { name: "Submissions" }).click();
  await expect(ui.region("Task")).toContainText("Internal error");
  await expect(ui.page.getByRole("main")).not.toContainText(/%|passed/);
});

test("a job that is opened in the editor loses no field", async ({ ui }) => {
  const source = pick("return nums[index]");
  const tests = [{ name: "first", arguments: [[5], 0], returns: 5, weight: 3 }];
  await send("PUT", "problems/own", { signature, tests, stop_on_failure: true });
  const jobs = [
    { source, tests, function: "pick", tolerance: 0.5, any_order: true, share_process: true },
    { source, tests, signature, labels: ["a"], priority: "low", retention_s: 900 },
    { source, problem: "own", custom_tests: [{ arguments: [[8], 0] }], limits: { cpu_ms: 1234 } },
    {
      source,
      unit_tests: {
        files: [{ name: "test_a.py", content: "import main\ndef test_a(): assert main.Solution" }],
        test_ms: 9000,
      },
    },
    { source, setup: "n = 1", tests: [{ assertion: "assert n == 1" }] },
    {
      source: "print(1.1)",
      checker: { type: "floats", absolute: 0.5 },
      groups: [{ name: "all", points: 5 }],
      tests: [
        { expected: "1", group: "all", args: ["x"] },
        { stdin_base64: "/w==", group: "all" },
      ],
    },
    {
      files: [
        { name: "a.py", content: "open('b.bin')" },
        { name: "b.bin", content_base64: "/wA=" },
      ],
      stdin_base64: "/w==",
      args: ["", "it's"],
      outputs: ["a b"],
      limits: { memory_kb: 100_001, processes: 9 },
    },
  ];

  await signIn(ui, guarded.tokens.admin);
  const read = (id: string) => send("GET", `jobs/${id}?wait=60&include=submission`);
  for (const job of jobs) {
    const first = await read((await send("POST", "jobs", { language: "python", ...job })).id);
    await ui.open(guarded.cluster.url(1), `#/jobs/${first.id}`);
    await ui.click("Open in the editor");
    await ui.run();
    const link = await ui.page.getByRole("link", { name: "Details" }).getAttribute("href");
    const second = await read(link?.split("/").pop() ?? "");
    expect(second.id).not.toBe(first.id);
    expect(second.submission).toEqual(first.submission);
    expect(second.verdict).toBe("accepted");
  }

  await ui.page.getByText(/Also sent: .*stdin_base64/).click();
  const large = '{"function": "f", "tests": [{"arguments": [9007199254740993], "returns": 1}]}';
  await ui.page.getByLabel("Additional fields").fill(large);
  const sent = ui.page.waitForResponse((response) => response.request().method() === "POST");
  await ui.run();
  expect((await sent).request().postData()).toContain("[9007199254740993]");

  await ui.page.getByLabel("Additional fields").fill('{"callback": {}}');
  await ui.run();
  await expect(ui.page.getByRole("alert")).toContainText("does not support webhooks");
});
