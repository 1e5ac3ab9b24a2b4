/** Dialogs, menus and Solve with the keyboard alone. The focus must never get lost. */
import type { Locator } from "@playwright/test";

import { type Console, expect, guardedCluster, test } from "./fixtures.js";

/** More presses of Tab than any page of these tests needs. */
const MAX_TABS = 60;

const guarded = guardedCluster("native");

async function signIn(ui: Console, token: string, hash: string): Promise<void> {
  await ui.open(guarded.cluster.url(1), hash);
  await activate(ui.page.getByLabel("Token", { exact: true }), token);
}

/** Presses Tab until a control has the focus. */
async function tabTo(control: Locator, key = "Tab"): Promise<void> {
  await expect(control).toBeVisible();
  for (let presses = 0; presses < MAX_TABS; presses += 1) {
    if (await control.evaluate((element) => element.matches(":focus"))) {
      return;
    }
    await control.page().keyboard.press(key);
  }
  throw new Error(`${key} does not reach ${control}`);
}

/** Goes to a control, types a text, and presses Enter. */
async function activate(control: Locator, text = ""): Promise<void> {
  await tabTo(control);
  await control.page().keyboard.type(`${text}\n`);
}

const button = (parent: Pick<Locator, "getByRole">, name: string): Locator =>
  parent.getByRole("button", { name, exact: true });

/** Waits until the open dialog has the focus. */
async function expectFocusIn(dialog: Locator): Promise<void> {
  const hasFocus = () => dialog.evaluate((element) => element.matches(":focus-within"));
  await expect.poll(hasFocus).toBe(true);
}

test("a closed dialog returns the focus to its button", async ({ ui }) => {
  const { page } = ui;
  const dialog = page.getByRole("dialog");
  const share = button(page, "Share");
  await signIn(ui, guarded.tokens.submit, "#/run");

  await activate(share);
  await expectFocusIn(dialog);
  await page.keyboard.press("Escape");
  await expect(dialog).toBeHidden();
  await expect(share).toBeFocused();

  await page.keyboard.press("Space");
  await activate(button(dialog, "Close"));
  await expect(dialog).toBeHidden();
  await expect(share).toBeFocused();
});

test("a menu and its dialog return the focus to the menu's button", async ({ ui }) => {
  const { page } = ui;
  const dialog = page.getByRole("dialog");
  const menu = button(page, "Actions for node 2");
  const row = page.getByRole("row").filter({ has: menu });
  await signIn(ui, guarded.tokens.admin, "#/cluster");

  await activate(menu);
  await tabTo(button(row, "Remove"));
  await page.keyboard.press("Escape");
  await expect(menu).toHaveAttribute("aria-expanded", "false");
  await expect(menu).toBeFocused();

  await page.keyboard.press("Enter");
  await activate(button(row, "Drain"));
  await expectFocusIn(dialog);
  await activate(button(dialog, "Drain"));
  await expect(row).toContainText("Draining");
  await expect(dialog).toBeHidden();
  await expect(menu).toBeFocused();

  await activate(menu);
  await activate(button(row, "Resume"));
  await expect(row).toContainText("Ready");
  await expect(menu).toBeFocused();
});

test("a solution is submitted, and the focus stays", async ({ ui }) => {
  const { page, editor } = ui;
  const { keyboard } = page;
  const submission = ui.region("Submission");
  const submit = button(page, "Submit");
  await guarded.cluster.send(guarded.tokens.admin, "PUT", "problems/answer", {
    tests: [{ expected: "42" }],
    shared_with: ["*"],
  });
  await signIn(ui, guarded.tokens.submit, "#/solve/answer?owner=adminer");
  const write = async (source: string): Promise<void> => {
    await tabTo(editor);
    await keyboard.press("Control+a");
    await keyboard.press("Delete");
    await keyboard.type(source);
  };

  await write("print(41)");
  await keyboard.press("Control+Shift+Enter");
  await expect(submission).toContainText("Wrong answer");
  await expect(editor).toBeFocused();

  // Without Escape, the editor keeps Tab for itself.
  await keyboard.press("Escape");
  await tabTo(page.getByRole("tab", { name: "Statement" }), "Shift+Tab");
  await keyboard.press("ArrowRight");
  const submissions = ui.region("Task").getByRole("group");
  await expect(submissions).toHaveText([/Wrong answer/]);
  await tabTo(ui.region("Task").getByRole("tabpanel"));
  await keyboard.press("Tab");
  await keyboard.press("Enter");
  await expect(submissions.first()).toContainText("print(41)");

  await write("print(42)");
  await keyboard.press("Escape");
  await tabTo(submit, "Shift+Tab");
  await keyboard.press("Enter");
  await expect(submission).toContainText("Accepted");
  await expect(submit).toBeFocused();
});
