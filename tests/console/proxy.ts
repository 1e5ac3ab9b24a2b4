/** A reverse proxy with TLS, which does what the manual asks of one. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { type IncomingMessage, request as httpRequest, type ServerResponse } from "node:http";
import { createServer } from "node:https";
import { type AddressInfo, connect, type Socket } from "node:net";
import { type Duplex, pipeline } from "node:stream";

export interface ReverseProxy {
  url: string;
  stop: () => void;
}

/** Returns a new key and its self-signed certificate as one PEM text. */
function createCertificate(): string {
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-"];
  const command = ["req", "-x509", "-subj", "/CN=localhost", "-days", "1", ...key];
  return execFileSync("openssl", command, { encoding: "utf8", stdio: "pipe" });
}

/** Connects to the first node that is alive. */
async function connectToNode(nodes: string[]): Promise<Socket> {
  for (const node of nodes) {
    const { hostname, port } = new URL(node);
    const socket = connect(Number(port), hostname);
    try {
      await once(socket, "connect");
      return socket;
    } catch {
      continue;
    }
  }
  throw new Error("No node is alive");
}

function forwardedHeaders({ headers }: IncomingMessage) {
  return { ...headers, "sec-quorun-proxy": "1" };
}

/** Forwards a request, and its response without buffering. */
function forward(request: IncomingMessage, response: ServerResponse, node: Socket): void {
  const forwarded = httpRequest({
    createConnection: () => node,
    method: request.method,
    path: request.url,
    headers: forwardedHeaders(request),
  });
  forwarded.on("response", (received) => {
    response.writeHead(received.statusCode ?? 502, received.headers).flushHeaders();
    pipeline(received, response, () => node.destroy());
  });
  forwarded.on("error", () => {
    if (response.headersSent) {
      response.destroy();
    } else {
      response.writeHead(502).end();
    }
  });
  request.pipe(forwarded);
}

/** Forwards the handshake of a WebSocket, and then the bytes in both directions. */
function tunnel(request: IncomingMessage, browser: Duplex, node: Socket): void {
  const headers = Object.entries(forwardedHeaders(request));
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`);
  node.write(`GET ${request.url} HTTP/1.1\r\n${lines.join("")}\r\n`);
  pipeline(browser, node, browser, () => node.destroy());
}

/** Starts a proxy on loopback. It prefers the nodes in the order of their URLs. */
export async function startProxy(nodes: string[]): Promise<ReverseProxy> {
  const pem = createCertificate();
  const server = createServer({ key: pem, cert: pem }, (request, response) => {
    connectToNode(nodes).then(
      (node) => forward(request, response, node),
      () => response.writeHead(502).end(),
    );
  });
  server.on("upgrade", (request, browser) => {
    connectToNode(nodes).then(
      (node) => tunnel(request, browser, node),
      () => browser.destroy(),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");

  const { port } = server.address() as AddressInfo;
  return { url: `https://localhost:${port}`, stop: () => server.close().closeAllConnections() };
}
