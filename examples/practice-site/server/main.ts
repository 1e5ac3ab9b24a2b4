/** Stores the problems, serves the page, and hands out temporary tokens. */
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";

import { Client } from "quorun";

import { problems } from "./problems.js";
import { identify } from "./users.js";

const PORT = Number(process.env.PORT ?? 3000);
/** Comma-separated addresses of the nodes. Browsers must be able to reach them too. */
const NODES = process.env.QUORUN_URL;
const FILES = new Map([
  ["/", { name: "index.html", type: "text/html" }],
  ["/main.js", { name: "main.js", type: "text/javascript" }],
  ["/style.css", { name: "style.css", type: "text/css" }],
]);

// This token can read hidden tests and every user's work, so it never leaves the server.
const client = new Client(NODES, { token: process.env.QUORUN_TOKEN });

function sendJson(response: ServerResponse, body: object): void {
  response.writeHead(200, { "Content-Type": "application/json", "Cache-Control": "no-store" });
  response.end(JSON.stringify(body));
}

async function handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const [path] = (request.url ?? "/").split("?");
  const file = FILES.get(path);

  if (file) {
    const content = await readFile(new URL(`page/${file.name}`, import.meta.url));
    response.writeHead(200, { "Content-Type": `${file.type}; charset=utf-8` }).end(content);
  } else if (path === "/config") {
    sendJson(response, { nodes: NODES, user: identify(request, response) });
  } else if (path === "/token" && request.method === "POST") {
    const { token } = await client.createTemporaryToken({
      end_user: identify(request, response),
      // A problem without this label is a draft, which users can neither see nor submit to.
      problem_labels: ["published"],
      expires_in_s: 900,
      max_jobs: 2,
      requests_per_s: 10,
    });
    sendJson(response, { token });
  } else {
    response.writeHead(404).end("Not found");
  }
}

for (const [name, problem] of Object.entries(problems)) {
  await client.putProblem(name, problem);
}

const server = createServer((request, response) => {
  handle(request, response).catch((error: unknown) => {
    console.error(error);
    response.writeHead(500).end("Internal error");
  });
});
server.listen(PORT, "127.0.0.1", () => console.log(`Open http://127.0.0.1:${PORT}`));
