import { useState } from "preact/hooks";

import type { ClusterNode } from "../api/client";
import { currentNode, isLoopback } from "../api/connection";
import { hasTokens } from "../api/session";
import { bind, formDraft } from "../drafts";
import { texts } from "../texts";
import { CopyButton, Field } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { Badge } from "../ui/status";

/** Returns the host and the port of an address. */
function split(address: string): [string, number] {
  const colon = address.lastIndexOf(":");
  return [address.slice(0, colon), Number(address.slice(colon + 1))];
}

/** Returns the port behind those of the nodes at this host, or the usual one. */
function nextPort(addresses: string[], host: string, usual: number): number {
  const ports = addresses.map(split).flatMap(([other, port]) => (other === host ? port : []));
  return Math.max(usual - 1, ...ports) + 1;
}

/** Returns the command that starts a node which joins these nodes. */
function joinCommand(nodes: ClusterNode[], host: string): string {
  const peers = nodes.map(({ peer }) => peer);
  const clients = nodes.flatMap(({ http }) => http || []);
  const [peer, http] = [nextPort(peers, host, 7000), nextPort(clients, host, 8080)];
  const here = currentNode();
  const isLocal = isLoopback(host);
  // Another host does not reach the cluster at an address such as localhost.
  const reachable = clients.find((address) => !isLoopback(split(address)[0]));
  const cluster =
    isLoopback(here.hostname) && !isLocal && reachable
      ? `${here.protocol}//${reachable}`
      : here.origin;
  const isFirst = http === 8080;
  return [
    ...(hasTokens.value ? ["QUORUN_TOKEN_FILE=/etc/quorun/admin-token"] : []),
    `quorun serve --join ${cluster}`,
    ...(isLocal
      ? [`--peer ${host}:${peer} --http ${host}:${http}`]
      : [`--peer 0.0.0.0:${peer} --advertise-peer ${host}:${peer}`, `--http 0.0.0.0:${http}`]),
    `--data /var/lib/quorun${isFirst ? "" : `-${http}`}`,
    "--cluster-secret-file /etc/quorun/secret",
    ...(hasTokens.value ? ["--tokens /etc/quorun/tokens.toml"] : isLocal ? [] : ["--open"]),
  ].join(" \\\n    ");
}

interface AddNodeProps {
  /** The nodes of the cluster, which are read again and again. */
  nodes: ClusterNode[];
  onClose: () => void;
}

/** Shows the command that lets a new node join, and tells when it has joined. */
export function AddNode({ nodes, onClose }: AddNodeProps) {
  const [known] = useState(() => nodes.map(({ id }) => id));
  // At such addresses, the nodes do not reach another host.
  const isLocal = nodes.every(({ peer }) => isLoopback(split(peer)[0]));
  const draft = formDraft("new-node", { host: "" });
  const host = draft.value.host.replace(/[^\w.:[\]-]/g, "");
  const names = texts.cluster.add;
  const command = joinCommand(nodes, isLocal ? "127.0.0.1" : host || names.placeholder);
  const joined = nodes.filter(({ id, alive }) => alive && !known.includes(id));
  return (
    <Dialog title={names.title} onClose={onClose}>
      <p>{isLocal ? names.here : names.about}</p>
      {!isLocal && (
        <Field label={names.host}>
          {(attributes) => (
            <input
              {...attributes}
              {...bind(draft, "host")}
              placeholder={names.placeholder}
              autocomplete="off"
              spellcheck={false}
            />
          )}
        </Field>
      )}
      <pre class="output command" tabIndex={0} aria-label={names.command}>
        {command}
      </pre>
      <p class="soft">
        {names.files} {hasTokens.value && names.token}
      </p>
      <footer>
        <span class="row grow" role="status">
          {joined.length === 0 && <Badge tone="busy">{names.waiting}</Badge>}
          {joined.map(({ id, role }) => (
            <Badge tone="good" key={id}>
              {names.joined(id, role)}
            </Badge>
          ))}
        </span>
        <CopyButton text={command} />
      </footer>
    </Dialog>
  );
}
