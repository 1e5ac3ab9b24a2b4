/** The server of the practice site in `examples`. */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";

import { type Cluster, freePorts } from "./cluster.js";

const SERVER = fileURLToPath(
  new URL("../../examples/practice-site/dist/server.js", import.meta.url),
);

let server: ChildProcess | undefined;

/** Starts the site's server, and returns its URL. */
export async function startSite(cluster: Cluster, token: string): Promise<string> {
  const port = await freePorts();
  const nodes = [1, 2, 3].map((id) => cluster.url(id));
  const child = spawn(process.execPath, [SERVER], {
    env: { PORT: String(port), QUORUN_URL: nodes.join(), QUORUN_TOKEN: token },
    stdio: ["ignore", "pipe", "inherit"],
  });
  server = child;
  await new Promise((resolve, reject) => {
    child.stdout.once("data", resolve);
    child.once("exit", () => reject(new Error("The site's server has ended")));
  });
  return `http://127.0.0.1:${port}`;
}

export function stopSite(): void {
  server?.kill();
}
