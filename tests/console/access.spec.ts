/** Signing in, and what each role sees. */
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
    ["Jobs", "Sessions", "Environments", "Problems", "Files", "Cluster", "Languages", "API"],
  ],
  ["submit", ["Run", "Jobs", "Sessions", "Environments", "Problems", "Files"]],
  [
    "admin",
    ["Run", "Jobs", "Sessions", "Environments", "Problems", "Files", "Cluster", "Languages", "API"],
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
