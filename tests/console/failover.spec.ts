/** Run, Jobs and Solve with tokens while the page's node dies, and the removal of that node. */
import { type Console, expect, test } from "./fixtures.js";
import { Outage, WALL_S } from "./outage.js";
import { startProxy } from "./proxy.js";

const outage = new Outage();

test.use({ ignoreHTTPSErrors: true });

/** Starts a program and a submission, kills the node of the page, and goes on working. */
async function workAcrossFailover(ui: Console, url: string, token: string): Promise<void> {
  const { page } = ui;
  const follow = (name: string) =>
    page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
  const jobs = page.getByRole("link", { name: "Open job" });
  const gate = outage.gate();
  const solve = "#/solve/answer?owner=adminer";
  await outage.send("PUT", "problems/answer", {
    tests: [{ expected: "42" }],
    limits: { wall_ms: WALL_S * 1000 },
    shared_with: ["*"],
  });

  await test.step("two jobs run", async () => {
    await ui.open(url, "#/run");
    await ui.signIn(token);
    await page.getByText("Options", { exact: true }).click();
    await page.getByLabel("Wall time").fill(String(WALL_S));
    await ui.edit(`print("before", flush=True)\n${gate.wait}\nprint("after")`);
    await ui.run();
    await expect(ui.output).toHaveText("before\n");

    await ui.open(url, solve);
    await expect(ui.region("Task")).toBeVisible();
    await ui.edit(`${gate.wait}\nprint(42)`);
    await ui.click("Submit");
    await follow("Jobs");
    await expect(jobs).toHaveText([/Running/, /Running/]);
  });

  await outage.begin();
  gate.open();

  await test.step("each page shows their results", async () => {
    await expect(jobs).toHaveText([/Accepted/, /Succeeded/]);
    await follow("Run");
    await expect(ui.result).toContainText("Succeeded");
    await expect(ui.output).toHaveText("before\nafter\n");
    await ui.open(url, solve);
    await expect(ui.region("Submission")).toContainText("Accepted");
  });

  await test.step("new jobs run once each", async () => {
    await ui.edit("print(41)");
    await ui.click("Submit");
    await expect(ui.region("Submission")).toContainText("Wrong answer");
    await page.getByRole("tab", { name: "Submissions" }).click();
    await expect(ui.region("Task").getByRole("group")).toHaveText([/Wrong answer/, /Accepted/]);

    await follow("Run");
    await expect(ui.output).toBeVisible();
    await ui.edit('print("again")');
    await ui.run();
    await expect(ui.output).toHaveText("again\n");
    await follow("Jobs");
    await expect(jobs).toHaveText([/Succeeded/, /Wrong answer/, /Accepted/, /Succeeded/]);
    await expect(page.getByRole("alert")).toHaveCount(0);
  });
}

test("Run, Jobs and Solve continue with a token", async ({ ui }) => {
  await workAcrossFailover(ui, outage.cluster.url(outage.doomed), outage.tokens.submit);
});

// An end user cannot read the addresses of the nodes.
test("Run, Jobs and Solve continue with a temporary token behind a proxy", async ({ ui }) => {
  const nodes = [outage.doomed, outage.survivor].map((id) => outage.cluster.url(id));
  const proxy = await startProxy(nodes);
  try {
    await workAcrossFailover(ui, proxy.url, await outage.tokenOf("ada"));
  } finally {
    await proxy.stop();
  }
});

// This test comes last, because a removed node cannot return.
test("a dead node is removed, but no node that the majority needs", async ({ ui }) => {
  const { page } = ui;
  const { cluster, doomed, survivor } = outage;
  const dialog = page.getByRole("dialog");
  const actions = page.getByRole("button", { name: "Actions for node" });
  const remove = async (id: number): Promise<void> => {
    await ui.click(`Actions for node ${id}`);
    await ui.click("Remove");
    await ui.confirm("Remove");
  };
  await ui.open(cluster.url(doomed), "#/cluster");
  await ui.signIn(outage.tokens.admin);
  await expect(actions).toHaveCount(3);
  await outage.begin();
  await expect(page.getByRole("row").filter({ hasText: "Unreachable" })).toHaveCount(1);

  await remove(survivor);
  await expect(dialog.getByRole("alert")).toContainText("majority");
  await ui.confirm("Cancel");
  await expect(actions).toHaveCount(3);

  // Until the page leaves, the other nodes refuse it, because its origin is no longer a member.
  ui.provoked = /blocked by CORS policy/;
  await remove(doomed);
  await expect(page).not.toHaveURL(`${cluster.url(doomed)}/#/cluster`);
  // The token is stored for the address of the removed node.
  await ui.signIn(outage.tokens.admin);
  await expect(actions).toHaveCount(2);
  await expect(page.getByRole("button", { name: `Actions for node ${doomed}` })).toHaveCount(0);
});
