/** Adding and removing nodes, each time with a cluster of its own. */
import { Cluster } from "./cluster.js";
import { expect, python, test } from "./fixtures.js";

let cluster: Cluster;

test.beforeEach(async () => {
  cluster = await Cluster.start(["--executor=process"]);
});

test.afterEach(async ({ page }) => {
  await page.close();
  await cluster.stop();
});

test("a new node replaces a removed one, whose job is repeated", async ({ ui }) => {
  const { page } = ui;
  const source = "import time\nprint('begun', flush=True)\ntime.sleep(50)";
  await ui.write(cluster.url(1), { ...python(source), options: { wall: "60" } });
  const open = (name: string): Promise<void> =>
    page.getByRole("link", { name, exact: true }).click();
  const dialog = page.getByRole("dialog");
  const rows = page.getByRole("region", { name: "Nodes" }).locator("tbody tr");
  const actions = (id: number) => page.getByRole("button", { name: `Actions for node ${id}` });

  await open("Cluster");
  await expect(rows).toHaveCount(3);
  await page.getByRole("button", { name: "Add a node" }).click();
  await expect(dialog.getByRole("status")).toHaveText("Waiting for the node");
  await ui.expectAccessible();
  cluster.join(await dialog.getByLabel("Command").innerText());
  await expect(dialog.getByRole("status")).toHaveText("Node 4 has joined as a learner");
  await dialog.getByRole("button", { name: "Close" }).click();
  const added = rows.filter({ has: actions(4) });
  await expect(added).toContainText("Ready");
  await expect(added).toContainText("Learner");

  await open("Run");
  await ui.run();
  await expect(ui.output).toHaveText("begun\n");
  await open("Details");
  const attempts = page.getByRole("region", { name: "Timeline" }).getByRole("listitem");
  await expect(attempts).toContainText([/Attempt 1on node \d/]);
  const [, node] = /on node (\d)/.exec(await attempts.innerText()) ?? [];

  // The page is served by a node that stays.
  await ui.open(cluster.url(node === "1" ? 2 : 1), "#/cluster");
  await actions(Number(node)).click();
  await page.getByRole("button", { name: "Remove", exact: true }).click();
  await expect(dialog).toContainText(`Remove node ${node} permanently?`);
  await expect(dialog).toContainText("jobs return to the queue");
  await expect(dialog).toContainText("ID cannot be reused");
  await dialog.getByRole("button", { name: "Remove" }).click();
  await expect(rows).toHaveCount(3);
  await expect(actions(Number(node))).toHaveCount(0);
  // Three nodes are left, and all of them vote.
  await expect(rows.filter({ hasText: /Leader|Voter/ })).toHaveCount(3);

  await open("Jobs");
  await page.getByRole("link", { name: "Open job" }).click();
  await expect(attempts).toContainText([/the job went back to the queue/, /Attempt 2/]);
});

test("a sick node is shown with its cause", async ({ ui }) => {
  await cluster.kill(3);
  cluster.startNode(3, ["--min-free-mb=1000000000"]);
  await ui.open(cluster.url(1), "#/cluster");
  const rows = ui.page.getByRole("region", { name: "Nodes" }).locator("tbody tr");
  await expect(rows).toContainText(["Ready", "Ready", /Sick.*has only \d+ MiB left/]);
});

// Without `ui`: before the page leaves, its requests to the other nodes are errors.
test("the page continues at another node when its own is removed", async ({ page }) => {
  await page.goto(`${cluster.url(1)}/#/cluster`);
  const actions = page.getByRole("button", { name: "Actions for node" });
  await expect(actions).toHaveCount(3);
  await actions.first().click();
  await page.getByRole("button", { name: "Remove", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
  await expect(page).not.toHaveURL(`${cluster.url(1)}/#/cluster`);
  await expect(page).toHaveURL(/#\/cluster$/);
  await expect(actions).toHaveCount(2);
});
