/** Pictures in binary formats, from an author's computer to a learner's phone. */
import type { Page } from "@playwright/test";

import { expect, guardedCluster, test } from "./fixtures.js";

const PHONE = { width: 390, height: 844 };
/** Width of the drawn pictures, in pixels. Their height is a quarter of it. */
const WIDTH = 1200;
/** One pixel. A canvas cannot write this format. */
const GIF = Buffer.from("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7", "base64");

const STATEMENT = `![The grid](figures/grid.png)

![A photo](Caf%C3%A9.JPG)

![The tree](./tree.webp) ![A dot](dot.gif) ![The graph](forgotten.png)`;

const guarded = guardedCluster("native");

/** Returns a file with a picture that is wider than a phone. */
async function draw(page: Page, name: string, mimeType: string) {
  const url = await page.evaluate(
    ({ width, type }) => {
      const canvas = document.createElement("canvas");
      canvas.width = width;
      canvas.height = width / 4;
      canvas.getContext("2d")?.fillRect(10, 10, 100, 100);
      return canvas.toDataURL(type);
    },
    { width: WIDTH, type: mimeType },
  );
  return { name, mimeType, buffer: Buffer.from(url.replace(/.*,/, ""), "base64") };
}

test("uploaded pictures are shown in Solve, and fit a phone", async ({ ui }) => {
  const { page } = ui;
  const { cluster, tokens } = guarded;
  const statement = ui.region("Statement");
  const picture = (name: string) => statement.getByRole("img", { name });
  await cluster.send(tokens.admin, "PUT", "problems/grid", {
    statement: STATEMENT,
    statement_format: "markdown",
    tests: [{ expected: "" }],
    shared_with: ["*"],
  });

  await ui.open(cluster.url(1), "#/problems/grid");
  await ui.signIn(tokens.admin);
  await expect(statement).toContainText("[Picture The grid]");
  await ui.click("Edit");
  const dialog = page.getByRole("dialog");
  await dialog
    .getByLabel("Add pictures")
    .setInputFiles([
      await draw(page, "grid.png", "image/png"),
      await draw(page, "Café.JPG", "image/jpeg"),
      await draw(page, "tree.webp", "image/webp"),
      { name: "dot.gif", mimeType: "image/gif", buffer: GIF },
    ]);
  await expect(dialog.getByRole("button", { name: "Remove dot.gif" })).toBeVisible();
  await ui.confirm("Save");
  await expect(statement.getByRole("img")).toHaveCount(4);

  // Another node is another origin, at which nobody is signed in.
  await page.setViewportSize(PHONE);
  await ui.open(cluster.url(2), "#/solve/grid?owner=adminer");
  await ui.signIn(tokens.submit);
  for (const name of ["The grid", "A photo", "The tree"]) {
    await expect(picture(name)).toHaveJSProperty("naturalWidth", WIDTH);
    const { x, width, height } = await picture(name).evaluate(
      (image) => image.getBoundingClientRect().toJSON() as DOMRect,
    );
    expect(x + width).toBeLessThanOrEqual(PHONE.width);
    expect(width / height).toBeCloseTo(4, 1);
  }
  await expect(picture("A dot")).toHaveJSProperty("naturalWidth", 1);
  await expect(statement).toContainText("[Picture The graph]");
});
