/** Connection from the browser to the cluster. */
import { Client } from "quorun";

async function askServer<T>(method: string, path: string): Promise<T> {
  const response = await fetch(path, { method });
  if (!response.ok) {
    throw new Error(`The site's server responded with status ${response.status}.`);
  }
  return response.json();
}

export async function connect(): Promise<{ client: Client; user: string }> {
  const { nodes, user } = await askServer<{ nodes: string; user: string }>("GET", "config");

  // The client calls this before its first request, and again when the token has expired.
  const token = async () => (await askServer<{ token: string }>("POST", "token")).token;
  return { client: new Client(nodes, { token }), user };
}
