/** What the console has to know before it shows a page. */
import { effect } from "@preact/signals";

import { api, data, type Cluster } from "./api/client";
import { currentNode, isHome, leaveNode, reload, setOtherNodes, sleep } from "./api/connection";
import { readLanguages } from "./api/languages";
import { isEndUser, rights } from "./api/session";
import { preloadParts } from "./preload";
import { claimStorage } from "./storage";

/** Interval in which the addresses of the nodes and the languages are read again. */
const REFRESH = 60_000;
const RETRY = 500;

/** Reads the rights of the user. A cluster with tokens may answer that it needs one. */
export async function readRights(): Promise<void> {
  const found = await data(api.GET("/v1/token"));
  if (claimStorage(found)) {
    reload();
    // Nothing is shown until then.
    await new Promise(() => undefined);
  }
  rights.value = found;
}

/**
 * Remembers the other nodes, which go on if this one dies.
 *
 * Only if the page was loaded from the address that its node advertises. Behind a proxy, the
 * addresses of the nodes mean nothing here, and the proxy finds another node.
 */
function rememberNodes({ node, nodes }: Cluster): void {
  const addresses = nodes.filter(({ http }) => http);
  if (addresses.some(({ id, http }) => id === node && isHome(http))) {
    const others = addresses.filter(({ http }) => !isHome(http));
    setOtherNodes(others.map(({ http }) => new URL(`${location.protocol}//${http}/`)));
    if (others.length > 0) {
      void preloadParts();
    }
  }
}

async function refresh(): Promise<void> {
  const cluster =
    !isEndUser.value &&
    api.GET("/v1/cluster").then(({ data: found }) => found && rememberNodes(found));
  await Promise.allSettled([cluster, readLanguages()]);
}

export async function start(): Promise<void> {
  effect(() => {
    if (rights.value) {
      void refresh();
    }
  });
  setInterval(() => {
    if (rights.value && !document.hidden) {
      void refresh();
    }
  }, REFRESH);
  for (;;) {
    await readRights().catch(() => undefined);
    if (rights.value !== undefined) {
      return;
    }
    leaveNode(currentNode());
    await sleep(RETRY);
  }
}
