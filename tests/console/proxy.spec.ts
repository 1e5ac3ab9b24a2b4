/** The console behind a reverse proxy with TLS, while the proxy's node dies. */
import { type Console, expect, test } from "./fixtures.js";
import { Outage, WALL_S } from "./outage.js";
import { type ReverseProxy, startProxy } from "./proxy.js";

// A terminal ends with its node, so on a busy host only the killed node must count as lost.
const outage = new Outage(["--node-timeout-ms=8000"]);
let proxy: ReverseProxy;

test.use({ ignoreHTTPSErrors: true });

test.beforeEach(async () => {
  proxy = await startProxy([outage.doomed, outage.survivor].map((id) => outage.cluster.url(id)));
});

test.afterEach(() => proxy.stop());

/** Signs in at the proxy. Returns the origins that the page calls, now and later. */
async function signIn(ui: Console, token: string): Promise<Set<string>> {
  const origins = new Set<string>();
  ui.page.on("request", (request) => origins.add(new URL(request.url()).origin));
  ui.page.on("websocket", (socket) => origins.add(new URL(socket.url()).origin));
  await ui.open(proxy.url, "#/run");
  await ui.signIn(token);
  return origins;
}

test("output is streamed through a proxy, without a gap", async ({ ui }) => {
  const { page } = ui;
  const first = outage.gate();
  const second = outage.gate();
  const origins = await signIn(ui, outage.tokens.submit);
  await page.getByText("Options", { exact: true }).click();
  await page.getByLabel("Wall time").fill(String(WALL_S));
  await ui.edit(`print("one", flush=True)
${first.wait}
print("two", flush=True)
${second.wait}
print("three")`);
  await ui.run();
  await expect(ui.output).toHaveText("one\n");

  await outage.begin();
  first.open();
  await expect(ui.output).toHaveText("one\ntwo\n");
  second.open();
  await expect(ui.result).toContainText("Succeeded");
  await expect(ui.output).toHaveText("one\ntwo\nthree\n");

  await ui.click("Share");
  const link = page.getByRole("dialog").getByRole("textbox");
  await expect(link).toHaveValue(new RegExp(`^${proxy.url}/#/run\\?program=`));
  // Users cannot reach the addresses that the nodes advertise.
  expect([...origins]).toEqual([proxy.url]);
});

test("an end user's terminal works through a proxy", async ({ ui }) => {
  const { page } = ui;
  const terminal = ui.region("Output");
  // The browser reports each WebSocket that breaks.
  ui.provoked = /^WebSocket connection to/;
  const origins = await signIn(ui, await outage.tokenOf("ada"));
  await ui.edit('name = input("Name? ")\ntown = input("Town? ")\nprint(name, "of", town)');
  await page.getByRole("tab", { name: "Terminal" }).click();
  await ui.run();
  await expect(terminal).toContainText("Name?");
  await page.keyboard.type("Ada\n");
  await expect(terminal).toContainText("Town?");

  const reconnected = page.waitForEvent("websocket");
  await outage.begin();
  await reconnected;
  await page.keyboard.type("London\n");
  await expect(terminal).toContainText("Ada of London");
  await expect(ui.result).toContainText("Succeeded");
  expect([...origins]).toEqual([proxy.url, proxy.url.replace("https", "wss")]);
});
