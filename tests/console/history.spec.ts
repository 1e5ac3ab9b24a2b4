/** Submissions and results, as the console shows them from their lasting records. */
import { expect, guardedCluster, test } from "./fixtures.js";

const guarded = guardedCluster("process");

test.use({ viewport: { width: 1366, height: 768 } });

/** Sends a request as the site's server. */
function send(method: string, path: string, body?: object): Promise<{ id: string; token: string }> {
  return guarded.cluster.send(guarded.tokens.submit, method, path, body);
}

function submit(problem: string, user: string) {
  return send("POST", "jobs", { problem, end_user: user, language: "bash", source: "echo 3" });
}

test("a learner sees the result that counts", async ({ ui }) => {
  await send("PUT", "problems/sum", { tests: [{ expected: "4" }] });
  await submit("sum", "ada");
  await ui.open(guarded.cluster.url(1), "#/solve/sum");
  await ui.signIn((await send("POST", "tokens/temporary", { end_user: "ada" })).token);
  await ui.page.getByRole("tab", { name: "Submissions" }).click();
  const submission = ui.page.locator(".submissions > details");
  await submission.click();
  await expect(submission).toContainText(/Wrong answer.*echo 3.*Test 1/);
  await ui.expectAccessible();

  await send("PUT", "problems/sum", { tests: [{ expected: "3" }] });
  await expect(submission).toContainText("Older version");
  const { id } = await send("POST", "rejudgings", { problems: ["sum"] });
  await expect.poll(() => send("GET", `rejudgings/${id}`)).toMatchObject({ state: "ready" });
  await send("POST", `rejudgings/${id}/apply`);
  await expect(submission).toContainText(/Accepted100 %.*Rejudged.*echo 3/);
  await expect(submission).not.toContainText(/Wrong answer|Older version/);
});

test("results come in pages, and lead to the programs", async ({ ui }) => {
  await send("PUT", "problems/many", { tests: [{ expected: "3" }] });
  for (let n = 100; n <= 150; n += 1) {
    await submit("many", `user-${n}`);
  }
  await expect.poll(() => send("GET", "jobs?state=queued,running")).toMatchObject({ jobs: [] });

  await ui.open(guarded.cluster.url(1), "#/results?problem=many");
  await ui.signIn(guarded.tokens.submit);
  const rows = ui.page.locator("tbody tr");
  await expect(rows).toHaveCount(50);
  await ui.click("Next page");
  await expect(rows).toHaveText([/user-1501/]);
  await ui.page.getByRole("link", { name: "100 %" }).click();
  await ui.page.locator(".submissions summary").click();
  await expect(ui.page.getByRole("main")).toContainText("echo 3");
  await ui.expectAccessible();
});
