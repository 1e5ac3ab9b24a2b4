/** Tests of the installed package. `test_packages.py` checks their types and provides the cluster. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  BuildError,
  Client,
  ClusterError,
  parseJson,
  stringifyJson,
  type LogEntry,
  type Submission,
} from "quorun";

const { QUORUN_URL, PIDS, GATE } = process.env as Record<string, string>;
const client = new Client(undefined, { timeout_s: 120 });
const limits = { wall_ms: 60_000, cpu_ms: 20_000 };

async function eventually<T>(read: () => Promise<T | null>): Promise<T> {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await setTimeout(50)) {
    const value = await read();
    if (value) {
      return value;
    }
  }
  assert.fail(`never true: ${read}`);
}

interface Scripted {
  url: string;
  received: { at: number; key: unknown }[];
}

/** Starts a server that answers with these statuses, and then with the last one. */
async function scripted(t: TestContext, ...statuses: number[]): Promise<Scripted> {
  const received: Scripted["received"] = [];
  const server = createServer((request, response) => {
    const status = statuses[Math.min(received.length, statuses.length - 1)];
    received.push({ at: performance.now(), key: request.headers["idempotency-key"] });
    response.writeHead(status, status === 429 ? { "Retry-After": 1 } : {}).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, received };
}

test("answers are scored against a row, which is stored if it is large", async () => {
  const answers = ["def f(text): return len(text)", "def f(text): return 1", "\ud800"];
  const before = (await client.files()).length;
  for (const length of [2, 100_000, 100_000]) {
    const row = { fn_name: "f", inputs: [["x"], ["x".repeat(length)]], outputs: [1, length] };
    const { scores } = await client.score(row, answers, { job: { limits } });
    assert.deepEqual(
      scores.map(({ score }) => score),
      [1, 0.5, 0],
    );
  }
  assert.equal((await client.files()).length, before + 1);
  assert.equal((await client.score({}, answers)).bad_row?.fault, "unreadable");
});

test("a failed program is a result", async () => {
  const options = { stdin: "ä", idempotency_key: "typescript" };
  const job = await client.run("bash", "cat; exit 3", options);
  assert.deepEqual([job.verdict, job.exit_code, job.stdout], ["runtime_error", 3, "ä"]);
  assert.equal((await client.submit("bash", "cat; exit 3", options)).id, job.id);
});

test("a function is judged", async () => {
  const tests = [2, 3].map((n) => ({ arguments: [n], returns: n * n }));
  const job = await client.run("python", "def f(n): return n + n", {
    function: "f",
    tests,
    limits,
  });
  assert.deepEqual([job.score, job.tests[1].returned], [0.5, "6"]);
});

test("long integers keep their digits", async () => {
  const text = String.raw`[-9007199254740995,9007199254740991,0.12345678901234568,"\" 9007199254740995\\",9007199254740993]`;
  const values = parseJson<unknown[]>(text);
  assert.deepEqual(values.slice(0, 2), [-9007199254740995n, 9007199254740991]);
  assert.equal(stringifyJson(values), text);

  const tests = [{ arguments: [2n ** 53n + 1n], returns: 2n ** 53n + 3n }];
  const job = await client.run("python", "f = lambda n: n + 2", { function: "f", tests, limits });
  assert.deepEqual([job.verdict, job.tests[0].returned], ["accepted", "9007199254740995"]);
});

test("a long that may be rounded is refused", async () => {
  const parameters = [
    { name: "a", type: "long[]" },
    { name: "b", type: "double" },
  ];
  const signature = { name: "f", parameters, returns: "long" };
  for (const body of [
    { signature, tests: [{ arguments: [[2 ** 53 - 1], 2 ** 60], returns: 1 }] },
    { function: "f", tests: [{ arguments: [1e18], returns: 2 ** 60 }] },
  ]) {
    assert.equal(stringifyJson(body), JSON.stringify(body));
  }
  for (const rounded of [{ arguments: [[2 ** 53 + 3], 0] }, { returns: 1e18 + 1 }]) {
    const tests = [rounded];
    await assert.rejects(client.run("python", "", { signature, tests }), /may have been rounded/);
  }

  const tests = [{ arguments: [[2n ** 60n], 0.5], returns: 10n ** 18n }];
  await client.putProblem("longs", { signature, tests });
  const path = "/v1/problems/longs?include=content";
  const { content } = await client.request<{ content: object }>("GET", path);
  assert.match(stringifyJson(content) ?? "", /1152921504606846976/);
});

test("invalid custom input is a result", async () => {
  await client.putProblem("picky", {
    tests: [{ stdin: "1\n", expected: "1" }],
    solution: { language: "bash", source: "grep 1" },
    keep_solution: true,
    limits,
  });
  const job = await client.run("bash", "cat", { problem: "picky", custom_tests: [{ stdin: "" }] });
  assert.equal(job.cause?.reason, "invalid_input");
});

test("a starter fails with named arguments", async () => {
  const signature = { name: "sort", parameters: [{ name: "nums", type: "int[]" }] };
  const { starters } = await client.starters(signature, { result_argument: 0 });
  const tests = [{ arguments: [[2, 1]], returns: [1, 2] }];
  const job = await client.run("python", starters.python, {
    signature,
    result_argument: 0,
    tests,
    limits,
  });
  assert.deepEqual([job.score, job.tests[0].arguments], [0, [{ name: "nums", value: "[2,1]" }]]);
});

test("files and problems", async () => {
  const content = new Uint8Array(300_000).fill(255);
  const sha256 = await client.upload(new Blob([content]));
  assert.deepEqual(await client.download(sha256), content);
  await client.putProblem("size", { tests: [{ stdin_sha256: sha256, expected: "300000" }] });
  assert.equal((await client.problem("size")).tests, 1);
  assert.equal((await client.run("bash", "wc -c", { problem: "size" })).score, 1);
  await client.deleteProblem("size");
  await client.deleteFile(sha256);
  await assert.rejects(client.download(sha256), { type: "unknown-file" });
});

test("many files travel together", async () => {
  const hashes = await client.uploadMany(["one", "two", new Uint8Array(5 << 20)]);
  assert.deepEqual([hashes.length, hashes[1]], [3, await client.upload("two")]);
  const files = new Map([
    ["empty", new Uint8Array()],
    [`${"ä".repeat(60)}/long`, new Uint8Array(513).fill(255)],
  ]);
  const session = await client.session();
  await session.writeFiles(files, "tree");
  assert.equal((await session.command(`ln -s ${"x".repeat(200)} tree/a`)).run, 2);
  assert.deepEqual(await session.readFiles("tree"), files);
  for (const name of ["a\0b", "a/"]) {
    await assert.rejects(session.writeFiles({ [name]: "" }), /not the path of a file/);
  }
  await session.delete();
});

test("a stream carries long and binary output", async () => {
  const { id } = await client.submit("bash", "seq 50000; printf 'a: \u2028\\377'");
  let output = "";
  for await (const event of client.stream(id)) {
    output += event.type === "output" ? event.text : "";
  }
  assert.ok(output.endsWith("50000\na: \u2028\ufffd"));
  assert.equal(output, (await client.wait(id)).stdout);
});

test("a batch reads no further than its concurrency, and shows progress", async (t) => {
  const write = t.mock.method(process.stderr, "write", () => true);
  let done = 0;
  async function* submissions(): AsyncGenerator<Submission> {
    for (let n = 0; n < 20; n++) {
      assert.equal(done, Math.max(0, n - 11));
      yield { language: "bash", source: `echo ${n}` };
    }
  }
  const jobs = client.asCompleted(submissions(), { concurrency: 12, progress: true });
  for await (const [index, job] of jobs) {
    assert.equal(job.stdout, `${index}\n`);
    done++;
  }
  assert.equal(write.mock.calls.at(-1)?.arguments[0], "\r20 jobs\n");
});

test("a session keeps files and variables", async () => {
  const session = await client.session({ limits });
  await session.write("a b/c?#%.txt", "ä");
  const first = await session.run("x = 1");
  await session.run("x = 2");
  const fork = await session.fork();
  await session.rewind(first.run);
  assert.deepEqual((await session.run("x")).results, [{ "text/plain": "1" }]);
  assert.equal((await fork.run("print(x)")).stdout, "2\n");
  assert.equal((await session.command("cat a*/*")).stdout, "ä");
  const [file] = await session.files();
  assert.equal(new TextDecoder().decode(await session.read(file.path)), "ä");
  await session.delete();
  await assert.rejects(session.files(), { type: "unknown-session" });
});

test("a session has paths and processes", async () => {
  const session = await client.session();
  await session.write("/home/user/a b", "echo up", { mode: "750" });
  const [entry] = await session.entries();
  assert.deepEqual([entry.path, entry.mode], ["/home/user/a b", "750"]);
  assert.ok((await session.entries("/")).some(({ path }) => path === "/home"));
  const { run } = await session.command("'./a b'");
  assert.equal(new TextDecoder().decode(await session.output(run)), "up\n");
  const server = await session.command("sleep 600", { background: true });
  const [{ pid }] = await session.processes();
  assert.deepEqual([pid, (await session.info()).state], [server.pid, "live"]);
  await session.kill(pid, "TERM");
  assert.equal((await client.wait(server.id)).signal, 15);
  await session.remove("a b");
  assert.equal((await session.diff(0, 1))[0].change, "added");
  assert.equal((await session.diff())[0].change, "removed");
  assert.equal((await session.update({ ttl_s: 777 })).ttl_s, 777);
  await session.delete();
});

test("an environment is built from a directory", async () => {
  const { image } = await client.request<{ image: string }>("GET", "/v1/languages/bash");
  mkdirSync("app/build", { recursive: true });
  writeFileSync(
    "app/build/Other",
    `FROM ${image}\nARG CODE=0\nCOPY greet .\nRUN ./greet; exit $CODE`,
  );
  writeFileSync("app/greet", "#!/bin/sh\necho hello", { mode: 0o755 });
  const options = { folder: "app", dockerfile_path: "build/Other" };
  const log: LogEntry[] = [];
  const build = await client.buildEnvironment("ts", {
    ...options,
    onLog: (entry) => log.push(entry),
  });
  assert.deepEqual([log, log.at(-1)?.text], [build.log, "hello"]);
  assert.deepEqual(await client.environmentBuild("ts", build.id), build);
  const failing = client.buildEnvironment("ts:bad", { ...options, args: { CODE: "3" } });
  await assert.rejects(
    failing,
    (error) => error instanceof BuildError && /code 3/.test(error.message),
  );
  const listed = (await client.environments()).find(({ name }) => name === "ts");
  assert.deepEqual(listed?.tags, { default: build.id });
  await client.deleteEnvironment("ts");
  await assert.rejects(client.environment("ts"), { type: "unknown-environment" });
  await assert.rejects(
    client.buildEnvironment("ts", { folder: "app" }),
    /Dockerfile was not found/,
  );
});

test("mistakes are named", async () => {
  const batch = ["bash", "pyton"].map((language) => ({ language, source: "true" }));
  await assert.rejects(client.runMany(batch), { type: "unknown-language", index: 1 });
  await assert.rejects(client.runMany(batch, { concurrency: 0 }), /concurrency/);
  // @ts-expect-error the compiler knows the options too
  await assert.rejects(client.run("bash", "true", { input: "" }), { status: 422 });
  await assert.rejects(client.run("python", "1", { tests: [{ returns: NaN }] }), /NaN/);
  await assert.rejects(client.cancel(""), /not a valid name/);
  assert.throws(() => new Client([]), /no node/);
  assert.throws(() => new Client("no address"), /not an address/);
});

test("a job without a result throws", async () => {
  const { id } = await client.submit("bash", "true", { requires: ["gpu"] });
  await assert.rejects(new Client(undefined, { timeout_s: 0.2 }).wait(id), /still queued.*gpu/);
  await assert.rejects(client.wait(id, { signal: AbortSignal.timeout(50) }), /TimeoutError/);
  await client.cancel(id);
  await client.cancel(id);
  await assert.rejects(client.wait(id), /JobError.*cancelled/);
  const checker = { type: "program", language: "bash", source: "exit 99" };
  await assert.rejects(client.run("bash", "true", { tests: [{}], checker }), ClusterError);
});

test("overload is waited out with one key", async (t) => {
  const { url, received } = await scripted(t, 429, 200);
  await new Client(url, { retry_s: 0 }).request("POST", "/v1/jobs", {});
  const [first, second] = received;
  assert.ok(second.at - first.at >= 1000 && first.key && first.key === second.key);
});

test("only a repeated removal may find nothing", async (t) => {
  const { url } = await scripted(t, 503, 404);
  await new Client(url).deleteProblem("sum");
  await assert.rejects(new Client(url).deleteProblem("sum"), { status: 404 });
});

test("retries end", async (t) => {
  const { url } = await scripted(t, 503);
  await assert.rejects(new Client(url, { retry_s: 0.2 }).run("bash", "true"), /ClusterError.*503/);
});

test("a batch, a stream and a build survive a killed node", async () => {
  const hold = `while [ -e ${GATE} ]; do sleep 0.1; done`;
  const { id } = await client.submit("bash", `echo before; ${hold}; echo after`, { limits });
  const victim = await eventually(async () => (await client.job(id)).node);
  const urls = QUORUN_URL.split(",");
  const events = new Client([urls[victim - 1], urls[victim % 3]]).stream(id);
  await eventually(async () => (await events.next()).value.type === "output");

  const accepted = async (): Promise<number> =>
    (await client.request<{ jobs: unknown[] }>("GET", "/v1/jobs?label=typescript")).jobs.length;
  const numbers = [...Array(30).keys()];
  const common = { language: "bash", limits, labels: ["typescript"] };
  const batch = numbers.map((n) => ({ ...common, source: `${hold}; echo ${n}` }));
  const jobs = new Client().runMany(batch, { concurrency: 9 });
  await eventually(async () => (await accepted()) === 9); // each node holds three requests
  const build = new Client([urls[victim - 1], urls[victim % 3]]).buildEnvironment("ts-led", {
    steps: [{ run: hold }],
  });
  await eventually(async () => (await client.environments()).some(({ name }) => name === "ts-led"));
  process.kill(Number(PIDS.split(" ")[victim - 1]), "SIGKILL");
  rmSync(GATE);
  assert.deepEqual(
    (await jobs).map((job) => parseInt(job.stdout)),
    numbers,
  );
  assert.equal(await accepted(), 30);
  assert.equal((await build).state, "ready");
  let seen = "";
  for await (const event of events) {
    seen += event.type === "output" ? event.text : event.type === "state" ? "" : `<${event.type}>`;
  }
  assert.match(seen, /<replaced>before\nafter\n<finished>$/);
});
