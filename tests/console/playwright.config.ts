import { fileURLToPath } from "node:url";

import { defineConfig } from "@playwright/test";

const chromium = fileURLToPath(new URL("chromium.sh", import.meta.url));

export default defineConfig({
  testDir: ".",
  outputDir: process.env.RESULTS ?? "../../target/console",
  // The tests of one worker share a cluster, and the host may have two cores.
  workers: 1,
  // `./deploy.sh test` compiles at the same time.
  timeout: 600_000,
  expect: { timeout: 120_000 },
  forbidOnly: true,
  reporter: "list",
  use: {
    viewport: { width: 1440, height: 900 },
    // The pulsing badge of a running job would make the browser draw frames all the time.
    contextOptions: { reducedMotion: "reduce" },
    screenshot: "only-on-failure",
    launchOptions: {
      executablePath: chromium,
      // Chromium has no sandbox of its own for root.
      args: process.getuid?.() === 0 ? ["--no-sandbox"] : [],
    },
  },
});
