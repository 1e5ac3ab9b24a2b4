/** Sessions: code, results and files. */
import { readFile } from "node:fs/promises";

import { expect, test } from "./fixtures.js";

/** Creates a session, and returns its id. */
async function create(url: string, session: object): Promise<string> {
  const body = JSON.stringify(session);
  const created = await fetch(`${url}/v1/sessions`, { method: "POST", body });
  expect(created.status).toBe(201);
  return ((await created.json()) as { id: string }).id;
}

/** Shows a picture of one pixel, and a page whose script would change the console. */
const RESULTS = `
import base64
class Picture:
    def _repr_png_(self):
        return base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==")
class Page:
    def _repr_html_(self):
        return "<table border=1><tr><td>cell</table><img src=x onerror='top.document.title=1'><script>top.document.title = 1</script>"
display(Picture(), Page())
`;

test("code runs in a session, with results and files", async ({ ui, cluster }) => {
  const { page } = ui;
  const other = await create(cluster.url(2), {});
  await ui.open(cluster.url(1), "#/sessions");
  const main = page.getByRole("main");
  await expect(main.locator("tbody tr")).toContainText(other);
  await page.getByRole("button", { name: "New session" }).click();
  await expect(page.getByRole("region", { name: "Run 0" })).toContainText("was created");
  await ui.click("Show files");
  await expect(main).toContainText("No files.");

  const editor = page.getByRole("textbox", { name: "Code" });
  const run = async (code: string): Promise<void> => {
    await editor.fill(code);
    await editor.press("Control+Enter");
  };
  await run("print('<b>printed</b>')\nx = 6\nx * 7");
  const first = page.getByRole("region", { name: "Run 1" });
  await expect(first).toContainText("<b>printed</b>");
  await expect(first.getByLabel("Result")).toHaveText("42");
  await ui.expectAccessible();

  // The browser blocks the styles of the broken image in the page of the program.
  ui.provoked = /^Applying inline style violates/;
  await run(RESULTS);
  const second = page.getByRole("region", { name: "Run 2" });
  await expect(second.getByRole("img")).toHaveJSProperty("naturalWidth", 1);
  const frame = second.frameLocator("iframe");
  await expect(frame.getByRole("cell", { name: "cell" })).toBeVisible();
  await expect(second.locator("iframe")).toHaveAttribute("sandbox", "");
  await expect(page).toHaveTitle("Sessions · Quorun");
  await ui.expectAccessible();

  await run("lock = __import__('threading').Lock()\nopen('made.txt', 'w').write('made')\n1 / 0");
  const third = page.getByRole("region", { name: "Run 3" });
  await expect(third.getByLabel("Error")).toContainText("ZeroDivisionError");
  const files = page.getByRole("region", { name: "Files" }).getByRole("listitem");
  await expect(files).toContainText("made.txt");
  const file = { name: "a b.txt", mimeType: "text/plain", buffer: Buffer.from("1 2 3\n") };
  await page.getByLabel("Add files…").setInputFiles([file]);
  await expect(files).toHaveCount(2);
  const saved = page.waitForEvent("download");
  const actions = page.getByRole("button", { name: "Actions for a b.txt" });
  await actions.click();
  await page.getByRole("button", { name: "Download", exact: true }).click();
  expect(await readFile(await (await saved).path(), "utf8")).toBe("1 2 3\n");
  const archive = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download all files" }).click();
  expect((await readFile(await (await archive).path())).length % 512).toBe(0);
  await actions.click();
  await page.getByRole("button", { name: "Delete", exact: true }).last().click();
  await ui.confirm("Delete");
  await expect(files).toHaveCount(1);
  await ui.expectAccessible();

  await page.getByRole("button", { name: "Actions for run 1" }).click();
  await page.getByRole("button", { name: "Rewind to this run" }).click();
  await ui.confirm("Rewind");
  await expect(ui.region("Run 4")).toContainText("Files were changed.");
  await expect(ui.region("Run 6")).toContainText("was rewound");
  await ui.click("Show files");
  await expect(main).toContainText("No files.");
  const original = page.url();
  await page.getByRole("button", { name: "Actions for run 3" }).click();
  await page.getByRole("button", { name: "Fork from this run" }).click();
  await expect(page).not.toHaveURL(original);
  await ui.click("Show files");
  await expect(files).toContainText("made.txt");

  await page.getByRole("button", { name: "Delete", exact: true }).first().click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect(main.locator("tbody tr")).toHaveCount(2);
  await ui.expectAccessible();
});

test("a run that is under way is followed and stopped", async ({ ui, cluster }) => {
  const { page } = ui;
  const id = await create(cluster.url(2), { language: "bash", limits: { wall_ms: 60_000 } });
  await ui.open(cluster.url(3), `#/sessions/${id}`);
  const editor = page.getByRole("textbox", { name: "Code" });
  await editor.fill("echo begun; sleep 50");
  await page.getByRole("button", { name: "Run", exact: true }).click();
  const run = page.getByRole("region", { name: "Run 1" });
  await expect(run.getByLabel("Output")).toHaveText("begun\n");
  await expect(page.getByRole("button", { name: "Run", exact: true })).toBeDisabled();
  await ui.expectAccessible();
  await run.getByRole("button", { name: "Stop" }).click();
  await expect(run).toContainText("Cancelled");
  await expect(run).toContainText("Files and variables may not be saved");
  await expect(page.getByRole("button", { name: "Run", exact: true })).toBeEnabled();
});

test("work in a terminal shows in files, processes and history", async ({ ui, cluster }) => {
  const { page } = ui;
  await ui.open(cluster.url(1), `#/sessions/${await create(cluster.url(2), {})}`);
  const terminal = page.getByRole("region", { name: "Terminal" });
  const type = async (line: string): Promise<void> => {
    await terminal.getByRole("textbox").focus();
    await page.keyboard.type(line);
    await page.keyboard.press("Enter");
  };
  await page.getByRole("button", { name: "Open terminal" }).click();
  await expect(terminal).toContainText("$");
  await type("mkdir '<i>d'; ln -s '<b>t' '<i>d/link'; (trap '' TERM; exec -a '<u>p' sleep 600)");
  const files = page.getByRole("region", { name: "Files" });
  await files.getByRole("button", { name: "<i>d", exact: true }).click();
  await expect(files).toContainText("link → <b>t");
  const processes = page.getByRole("region", { name: "Processes" });
  const stubborn = processes.getByRole("listitem").filter({ hasText: "<u>p 600" });
  await stubborn.getByRole("button", { name: "Stop" }).click();
  await ui.expectAccessible();
  await stubborn.getByRole("button", { name: "Kill" }).click();
  await expect(terminal).toContainText("Killed");

  // Code runs beside the shell.
  await page.getByRole("textbox", { name: "Code" }).fill("open('/tmp/made', 'w').close()");
  await ui.run();
  await page.getByRole("button", { name: "Actions for run 2" }).click();
  await page.getByRole("button", { name: "Show changed files" }).click();
  const changes = page.getByRole("dialog");
  await expect(changes).toContainText("The default is run 0");
  await expect(changes.getByRole("row", { name: "<i>d/link" })).toContainText("Added");
  await changes.getByLabel("Compared with run").fill("99");
  await expect(changes.getByRole("alert")).toContainText("no run 99");
  await page.keyboard.press("Escape");
  await files.getByLabel("Root directory").selectOption("/");
  await files.getByRole("button", { name: "tmp", exact: true }).click();
  await expect(files).toContainText("made");

  await type("exit");
  await expect(terminal).toContainText("The shell has ended");
  await page.getByRole("button", { name: "Close terminal" }).click();
  await expect(processes).toContainText("No processes.");
  await page.getByRole("button", { name: "Open terminal" }).click();
  await expect(processes).toContainText("bash");
  await page.reload();
  await expect(processes).toContainText("No processes.");
});

test("a link is added, followed and removed", async ({ ui, cluster }) => {
  test.skip((process.env.EXECUTOR ?? "docker") !== "docker", "only containers have links");
  const { page } = ui;
  const [app, db] = [await create(cluster.url(1), {}), await create(cluster.url(1), {})];
  await ui.open(cluster.url(2), `#/sessions/${app}`);
  const links = page.getByRole("region", { name: "Links" });
  const dialog = page.getByRole("dialog");
  const add = async (name: string): Promise<void> => {
    await links.getByRole("button", { name: "Add link…" }).click();
    await dialog.getByLabel("Host name").fill(name);
    await dialog.getByLabel("Session ID").fill(db);
    await dialog.getByRole("button", { name: "Add", exact: true }).click();
  };

  await add("DB");
  await expect(links.getByRole("link", { name: db })).toHaveAttribute("href", `#/sessions/${db}`);
  await ui.expectAccessible();
  await add("db");
  await expect(dialog.getByRole("alert")).toContainText("There is a link db already");
  await dialog.getByRole("button", { name: "Cancel" }).click();

  await links.getByRole("button", { name: "Remove link db" }).click();
  await dialog.getByRole("button", { name: "Remove", exact: true }).click();
  await expect(links).toContainText("No links.");
});

test("a rewind saves a terminal's work, and a look wakes no session", async ({ ui, cluster }) => {
  const { page } = ui;
  const id = await create(cluster.url(1), { language: "bash" });
  const send = (method: string, path = "", body?: object) =>
    cluster.send<object>("", method, `sessions/${id}${path}`, body);
  await ui.open(cluster.url(1), `#/sessions/${id}`);
  await ui.click("Open terminal");
  await expect(ui.region("Terminal")).toContainText("$");
  // As with dictation, no key is pressed.
  await page.keyboard.insertText("echo > typed.txt");
  await page.keyboard.press("Enter");
  await expect(ui.region("Files")).toContainText("typed.txt");

  await ui.click("Actions for run 0");
  await ui.click("Rewind to this run");
  await ui.confirm("Rewind");
  await expect(ui.region("Run 2")).toContainText("saved before a rewind");
  await expect(ui.region("Run 1")).toHaveText(/Closed.*A shell was opened.$/);
  expect(JSON.stringify(await send("GET", "/diff?from=0&to=2"))).toContain("typed.txt");

  await expect.poll(() => send("GET")).toMatchObject({ state: "parked" });
  await page.reload();
  await expect(ui.region("Processes")).toContainText("No processes.");
  await expect(ui.region("Files")).toContainText("The session is parked.");
  expect(await send("GET")).toMatchObject({ state: "parked" });

  await send("DELETE");
  await expect(page.getByRole("button", { name: "Open terminal" })).toHaveCount(0);
});
