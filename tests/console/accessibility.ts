/**
 * Accessibility checks with axe-core. Its Playwright package is not used, because it opens another
 * tab and loads axe twice for every check, which costs more than the check itself.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

import { expect, type Page } from "@playwright/test";
import type Axe from "axe-core";

declare const axe: typeof Axe;

const SOURCE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** Runs in the page. */
async function findViolations(): Promise<string[]> {
  const { violations } = await axe.run(
    // Swagger UI, in the frame, nests its controls.
    { exclude: "iframe" },
    { rules: { "label-content-name-mismatch": { enabled: true } }, resultTypes: ["violations"] },
  );
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html)}`);
}

/** Checks the page in both colour schemes. */
export async function expectAccessible(page: Page): Promise<void> {
  if (!(await page.evaluate(() => "axe" in window))) {
    await page.evaluate(SOURCE);
  }
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    // The page learns about the scheme with its next frame.
    await page.evaluate(() => new Promise(requestAnimationFrame));
    expect(await page.evaluate(findViolations), colorScheme).toEqual([]);
  }
}
