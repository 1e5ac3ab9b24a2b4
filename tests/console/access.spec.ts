/** Signing in, and what each role sees, tokens and end users. */
import { readFile } from "node:fs/promises";

import { expect, guardedCluster, python, test } from "./fixtures.js";

// Plain processes start faster, and these programs are harmless.
const guarded = guardedCluster("process");

test("a wrong token is rejected", async ({ ui }) => {
  await ui.open(guarded.cluster.url(1));
  await ui.expectAccessible();
  await ui.page.getByLabel("Token").fill("quorun_wrong");
  await ui.page.getByRole("button", { name: "Sign in" }).click();
  await expect(ui.page.getByRole("alert")).toContainText("Invalid token");
});

for (const [role, pages] of [
  [
    "read",
    [
      "Jobs",
      "Sessions",
      "Environments",
      "Problems",
      "Files",
      "Usage",
      "Cluster",
      "Languages",
      "API",
    ],
  ],
  ["submit", ["Run", "Jobs", "Sessions", "Environments", "Problems", "Files"]],
  [
    "admin",
    [
      "Run",
      "Jobs",
      "Sessions",
      "Environments",
      "Problems",
      "Files",
      "Usage",
      "Tokens",
      "Cluster",
      "Languages",
      "API",
    ],
  ],
] as const) {
  test(`${role}: only what the role may do is shown`, async ({ ui }) => {
    const { page } = ui;
    const { cluster, tokens } = guarded;
    const token = tokens[role];
    const asked: string[] = [];
    page.on("request", (request) => asked.push(request.url()));
    page.on("websocket", (socket) => asked.push(socket.url()));
    const isAdmin = role === "admin";
    if (role === "read") {
      await ui.open(cluster.url(1));
    } else {
      const source = 'print("Hello,", input("Name? "))';
      await ui.write(cluster.url(1), { ...python(source), mode: "terminal" });
    }
    await page.getByLabel("Token").fill(token);
    await page.keyboard.press("Enter");
    const navigation = page.getByRole("navigation", { name: "Pages" });
    await expect(navigation.getByRole("link")).toHaveText([...pages]);

    if (role !== "read") {
      // The WebSocket carries the token, too.
      await ui.run();
      const terminal = page.locator(".terminal-pane");
      await expect(terminal).toContainText("Name?");
      await page.keyboard.type("Ada\n");
      await expect(terminal).toContainText("Hello, Ada");
    }
    const open = async (name: string): Promise<void> => {
      if (role === "submit") {
        await ui.click("submiter");
      }
      await page.getByRole("banner").getByRole("link", { name }).click();
    };
    await open("Cluster");
    await expect(page.getByRole("region", { name: "Nodes" })).toBeVisible();
    await expect(page.getByRole("button", { name: "Add a node" })).toHaveCount(isAdmin ? 1 : 0);
    await expect(page.getByRole("button", { name: /Actions/ })).toHaveCount(isAdmin ? 3 : 0);

    // The page that describes the API takes over the token.
    await open("API");
    await expect(page.frameLocator("iframe").locator("button.authorize")).toHaveClass(/ locked/);
    await navigation.getByRole("link", { name: "Jobs" }).click();

    // The token is nowhere but in the session storage.
    expect(asked.filter((url) => url.includes(token))).toEqual([]);
    expect([1, 2, 3].filter((id) => cluster.log(id).includes(token))).toEqual([]);
    expect(await page.evaluate(() => JSON.stringify(localStorage))).not.toContain(token);
    await page.getByRole("button", { name: `${role}er` }).click();
    await page.getByRole("button", { name: "Sign out" }).click();
    await expect(page.getByLabel("Token")).toBeVisible();
    expect(await page.evaluate(() => JSON.stringify(sessionStorage))).not.toContain(token);
  });
}

test("tokens are created, rotated and revoked", async ({ ui }) => {
  const { page } = ui;
  const { cluster, tokens } = guarded;
  const dialog = page.getByRole("dialog");
  const rows = page.locator("tbody tr");
  const rightsOf = (token: string) => cluster.send<{ id: string }>(token, "GET", "token");
  // The console may have moved to another node, and this one learns of a revocation a second later.
  const expectRevoked = (token: string) =>
    expect.poll(() => rightsOf(token).then(JSON.stringify, String)).toContain("unknown-token");
  const choose = async (token: string, action: string): Promise<void> => {
    await ui.click(`Actions for token ${(await rightsOf(token)).id}`);
    await ui.click(action);
  };
  const takeSecret = async (): Promise<string> => {
    const secret = await dialog.getByRole("group", { name: "Token", exact: true }).innerText();
    await ui.click("Done");
    await expect(page.locator("body")).not.toContainText(secret);
    return secret;
  };

  const body = { name: "deputy", role: "admin" };
  const deputy = await cluster.send<{ token: string }>(tokens.admin, "POST", "tokens", body);
  await ui.open(cluster.url(1), "#/tokens");
  await ui.signIn(deputy.token);
  await expect(rows.filter({ hasText: "In the token file" })).toHaveCount(3);

  await ui.click("New token");
  await dialog.getByLabel("Owner").fill("my shop");
  await dialog.getByLabel("Description").fill("<b>Shop</b>");
  await dialog.getByLabel("Expires").selectOption("In 7 days");
  await dialog.getByLabel("Sessions").uncheck();
  await dialog.getByText("Limits").click();
  await dialog.getByLabel("Unfinished jobs per end user").fill("3");
  await ui.confirm("Create");
  await expect(dialog.getByRole("alert")).toContainText("Name");
  await ui.expectAccessible();
  await dialog.getByLabel("Owner").fill("shop");
  await ui.confirm("Create");
  const first = await takeSecret();
  const shop = rows.filter({ hasText: "<b>Shop</b>" });
  await expect(shop).toHaveText([/SubmitJobs, Problems, Files, EnvironmentsActive.*in [67]d/]);
  await choose(first, "Details");
  await expect(dialog).toContainText("Unfinished jobs per end user3");
  await ui.click("Close");

  await choose(first, "Rotate");
  await ui.confirm("Rotate");
  const second = await takeSecret();
  await expect(shop.filter({ hasText: "Rotated" })).toHaveCount(1);
  await ui.expectAccessible();
  await choose(first, "Revoke");
  await ui.confirm("Revoke");
  await expect(shop).toHaveText([/Active/]);
  await expectRevoked(first);

  // The rotation of the user's own token does not sign them out, but its revocation does.
  await choose(deputy.token, "Rotate");
  await dialog.getByLabel("Old token expires").selectOption("Immediately");
  await ui.confirm("Rotate");
  const successor = await takeSecret();
  await expectRevoked(deputy.token);
  await choose(successor, "Revoke");
  await expect(dialog).toContainText("you will be signed out");
  await ui.confirm("Revoke");

  await ui.signIn(second);
  const pages = page.getByRole("navigation", { name: "Pages" }).getByRole("link");
  await expect(pages).toHaveText(["Run", "Jobs", "Environments", "Problems", "Files"]);
});

test("end users are listed, counted and deleted", async ({ ui }) => {
  const { page } = ui;
  const { cluster, tokens } = guarded;
  const rows = page.locator("tbody tr");
  const name = "=<b>a/b?c</b>, d";
  const download = async (): Promise<string> => {
    const saved = page.waitForEvent("download");
    await ui.click("Download CSV");
    return readFile(await (await saved).path(), "utf8");
  };

  await cluster.send(tokens.admin, "PUT", "problems/one", { tests: [{ expected: "1" }] });
  for (const [token, job] of [
    [tokens.admin, { end_user: name, source: "echo 1", problem: "one" }],
    [tokens.admin, { end_user: "bo", source: "echo 2", problem: "one" }],
    [tokens.submit, { end_user: name, source: "echo 3" }],
  ] as const) {
    await cluster.send(token, "POST", "jobs?wait=60", { language: "bash", ...job });
  }

  await ui.open(cluster.url(1), "#/usage");
  await ui.signIn(tokens.admin);
  await page.getByRole("link", { name }).first().click();
  await expect(rows.getByRole("rowheader")).toHaveText(["adminer", "submiter"]);
  await expect(page.locator("tfoot td").nth(2)).toHaveText("2");
  const usage = await download();
  expect(usage).toContain(`submiter,"'${name}",,1,`);
  expect(usage).not.toContain("bo");
  await page.getByLabel("To", { exact: true }).fill("2020-02-20");
  await expect(page.getByRole("main")).toContainText("No usage matches");

  // A roster keeps all rows of an owner.
  await ui.open(cluster.url(1), "#/results");
  const buffer = Buffer.from("Name,owner\nAl,adminer");
  await page.getByLabel("Add names").setInputFiles({ name: "list.csv", mimeType: "", buffer });
  await expect(rows).toContainText([`${name}Al1100 %`, "boAl00 %"]);
  expect((await download()).match(/^adminer,Al,/gm)).toHaveLength(2);
  await page.getByRole("link", { name: "1 submission" }).last().click();
  await page.getByRole("link", { name: "Recent jobs" }).click();
  await expect(rows).toHaveText([/Wrong answer.*bo/]);
  await page.getByRole("link", { name: "Open job" }).click();
  await expect(page.locator(".facts")).toContainText("End userbo");
  await ui.click("Run again");
  await expect(page.locator(".facts")).toContainText("OwneradminerPriority");

  for (const endUser of [name, "bo"]) {
    await cluster.send(tokens.admin, "POST", "sessions", { language: "bash", end_user: endUser });
  }
  await ui.open(cluster.url(1), "#/sessions");
  await ui.region("Sessions").getByRole("link", { name }).click();
  await expect(rows).toHaveCount(1);

  // Two owners have an end user of this name, so the admin has to choose.
  await ui.open(cluster.url(1), "#/jobs");
  await ui.region("Jobs").getByRole("link", { name }).first().click();
  await ui.click("Delete end user");
  const owner = page.getByRole("dialog").getByLabel("Owner");
  await expect(owner).toHaveValue("");
  await owner.fill("submiter");
  await ui.confirm("Delete");
  await expect(page.getByRole("status")).toHaveText(
    "Deleted 1 job, 0 archived scores and 0 sessions.",
  );
  await expect(rows.filter({ hasText: "submiter" })).toHaveCount(0);
  await expect(rows.filter({ hasText: "100 %" })).toHaveCount(1);
});
