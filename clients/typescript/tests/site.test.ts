/** Tokens, end users, lists, webhooks and interactive jobs. `test_packages.py` provides the cluster. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import net from "node:net";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { type Attachment, Client, verifyWebhook } from "quorun";

const { QUORUN_URL, ADMIN_TOKEN } = process.env as Record<string, string>;
const urls = QUORUN_URL.split(",");
const client = new Client(urls, { timeout_s: 120 });
const admin = new Client(urls[0], { token: ADMIN_TOKEN });

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found = [];
  for await (const item of items) {
    found.push(item);
  }
  return found;
}

async function listen(t: TestContext, server: net.Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
}

async function readUntil(program: Attachment, end: string): Promise<string> {
  let text = "";
  for await (const event of program) {
    text += event.type === "output" ? event.text : event.type === "state" ? "" : `<${event.type}>`;
    if (text.endsWith(end)) {
      return text;
    }
  }
  assert.fail(`the output has ended after ${text}`);
}

test("a rejected token is fetched again, once for all requests", async (t) => {
  let current = await admin.createToken({ name: "renewed", role: "read" });
  const token = t.mock.fn(async () => current.token);
  const page = new Client(urls[0], { token });
  await Promise.all([page.languages(), page.problems()]);
  assert.deepEqual(await admin.tokens({ name: "renewed" }), [await admin.token(current.id)]);
  current = await admin.rotateToken(current.id);
  await Promise.all([page.files(), page.sessions()]);
  assert.equal(token.mock.callCount(), 2);

  await admin.revokeToken(current.id);
  await assert.rejects(page.languages(), { status: 401 });
  const signedOut = new Client(urls, { token: () => Promise.reject(new Error("signed out")) });
  await assert.rejects(signedOut.languages(), /fetches the token.*signed out/);
});

test("an end user has results and usage", async () => {
  const end_user = "ä/b, c+d&e";
  const site = new Client(urls, await admin.createToken({ name: "ts-site", role: "submit" }));
  await site.putProblem("one", { statement: "Print 1", tests: [{ expected: "1" }] });
  const page = new Client(urls, await site.createTemporaryToken({ end_user }));
  assert.equal((await page.problem("one", { include: "content" })).content?.statement, "Print 1");
  const job = await page.run("bash", "echo 1", { problem: "one" });

  const [row] = (await site.results({ end_user })).owners;
  assert.equal(Object.values(row.problems)[0].best.id, job.id);
  const [usage] = await site.usage({ end_user, group_by: ["owner", "end_user"] });
  assert.deepEqual([usage.end_user, usage.day, usage.jobs], [end_user, null, 1]);
  await site.deleteSubmission((await page.run("bash", "echo 2", { problem: "one" })).id);
  const [record] = await all(page.submissions({ problem: "one" }));
  assert.equal((await page.submission(record.id)).source, "echo 1");
  assert.equal((await site.deleteEndUser(end_user)).jobs, 1);
});

test("a problem is edited in parts", async () => {
  const whole = { title: "One", limits: { cpu_ms: 900 }, tests: [{ expected: "1" }] };
  const { etag: ifMatch } = await admin.putProblem("ts-edited", whole, { ifNoneMatch: "*" });
  await admin.editProblem("ts-edited", { title: null, limits: { wall_ms: 2000 } }, { ifMatch });
  const { title, content } = await admin.problem("ts-edited", { include: "content" });
  assert.deepEqual([title, content?.limits?.cpu_ms, content?.limits?.wall_ms], [null, 900, 2000]);

  const refusal = { status: 412 };
  await assert.rejects(admin.editProblem("ts-edited", { title: "Late" }, { ifMatch }), refusal);
  await assert.rejects(admin.putProblem("ts-edited", whole, { ifNoneMatch: "*" }), refusal);
  await assert.rejects(admin.deleteProblem("ts-edited", { ifMatch }), refusal);
});

test("a list continues over pages", async () => {
  const job = { language: "bash", source: "true", requires: ["gpu"], labels: ["ts-paged"] };
  await client.request("POST", "/v1/jobs/batch", { jobs: Array(103).fill(job) });
  await client.request("DELETE", "/v1/jobs?label=ts-paged");
  for (const limit of [101, undefined]) {
    const jobs = await all(client.jobs({ label: "ts-paged", limit }));
    assert.equal(new Set(jobs.map(({ id }) => id)).size, limit ?? 103);
  }
});

test("a webhook is verified", async (t) => {
  const server = createServer();
  const secret = "sécret word";
  const delivery = once(server, "request");
  await client.submit("bash", "echo ä", { callback: { url: await listen(t, server), secret } });
  const [request, response] = await delivery;
  const body = await buffer(request);
  const signature = request.headers["quorun-signature"];
  response.writeHead(204, { Connection: "close" }).end();

  assert.equal((await verifyWebhook(body, signature, secret)).stdout, "ä\n");
  assert.equal((await verifyWebhook(`${body}`, signature, secret)).stdout, "ä\n");
  await assert.rejects(verifyWebhook(`${body} `, signature, secret), /does not match/);
  await assert.rejects(verifyWebhook(body, signature, "another"), /does not match/);
  await assert.rejects(verifyWebhook(body, null, secret), /WebhookError.*missing/);
  await assert.rejects(verifyWebhook(JSON.parse(`${body}`), signature, secret), /raw body/);
  const later = Date.now() + 400_000;
  t.mock.method(Date, "now", () => later);
  await assert.rejects(verifyWebhook(body, signature, secret), /300 s/);
});

test("a terminal takes input, size and signals", async () => {
  const page = new Client(urls, await client.createTemporaryToken({ end_user: "typist" }));
  const options = { interactive: true, terminal: { rows: 24, columns: 80 } };
  const { id } = await page.submit("bash", "echo up; read; stty size; read", options);
  const program = await page.attach(id);
  await readUntil(program, "up\r\n");
  assert.throws(() => program.resize(0, 80), /1 to 1000/);
  program.resize(50, 120);
  program.write("\n");
  await readUntil(program, "50 120\r\n");
  program.signal("KILL");
  const last = (await all(program)).at(-1);
  assert.equal(last?.type === "finished" && last.signal, 9);
});

test("an attachment continues at another node", async (t) => {
  const sockets: net.Socket[] = [];
  const proxy = net.createServer((socket) => {
    const node = net.connect(Number(new URL(urls[0]).port), "127.0.0.1");
    socket.pipe(node).pipe(socket);
    sockets.push(socket, node);
  });
  const source = "printf 'a\\303'; read; printf '\\244'; wc -c";
  const { id } = await client.submit("bash", source, { interactive: true, end_user: "moved" });
  const broken = net.createServer((socket) => socket.once("data", () => socket.destroy()));
  const nodes = [await listen(t, proxy), urls[1], await listen(t, broken)];
  const token = await client.createTemporaryToken({ end_user: "moved" });
  const program = await new Client(nodes, token).attach(id);
  await readUntil(program, "a");
  sockets.forEach((socket) => socket.destroy());
  assert.equal(await readUntil(program, ">"), "<reconnected>");
  program.write(`\n${"x".repeat(200_000)}`);
  program.closeStdin();
  assert.equal(await readUntil(program, ">"), "ä200000\n<finished>");
});

test("an attachment names what is wrong", async () => {
  const plain = await client.run("bash", "true");
  await assert.rejects(client.attach(plain.id), /lacks "interactive"/);
  const { id } = await client.submit("bash", "true", { interactive: true, requires: ["gpu"] });
  await assert.rejects(new Client(urls, { token: "wrong" }).attach(id), { status: 401 });
  await assert.rejects(all(await new Client(urls, { timeout_s: 0.2 }).attach(id)), /within 0.2 s/);

  const closed = await client.attach(id);
  closed.close();
  assert.deepEqual(await all(closed), []);
  const program = await client.attach(id);
  await client.cancel(id);
  await assert.rejects(all(program), /JobError.*cancelled/);
});

test("an attachment times out although its timer is ahead of the clock", async (t) => {
  const { id } = await client.submit("bash", "true", { interactive: true, requires: ["gpu"] });
  t.after(() => client.cancel(id));
  const now = t.mock.method(performance, "now", () => 0);
  const program = await new Client(urls, { timeout_s: 0.2 }).attach(id);
  now.mock.mockImplementation(() => 199);
  await assert.rejects(all(program), /within 0.2 s/);
});
