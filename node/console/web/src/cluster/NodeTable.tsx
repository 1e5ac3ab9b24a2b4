import { api, data, type Cluster, type ClusterNode } from "../api/client";
import { isHome, leaveHome } from "../api/connection";
import { isAdmin } from "../api/session";
import { size } from "../format";
import { texts } from "../texts";
import { Menu } from "../ui/menu";
import { Badge } from "../ui/status";
import { Table } from "../ui/Table";
import { confirm } from "../ui/write";

type Action = "drain" | "lead" | "remove";

interface NodeTableProps {
  cluster: Cluster;
  onChange: () => void;
}

function setDraining(id: number, draining: boolean): Promise<unknown> {
  const params = { path: { id } };
  return data(api.POST("/v1/cluster/nodes/{id}/drain", { params, body: { draining } }));
}

const actions: Record<Action, (node: ClusterNode) => Promise<unknown>> = {
  drain: ({ id }) => setDraining(id, true),
  lead: ({ id }) => data(api.POST("/v1/cluster/leader", { body: { node: id } })),
  remove: async ({ id, http }) => {
    await data(api.DELETE("/v1/cluster/nodes/{id}", { params: { path: { id } } }));
    if (isHome(http)) {
      leaveHome();
    }
  },
};

/** Returns the leader, unless it lacks a majority. It keeps its role until another one is elected. */
export function leaderOf({ leader, nodes }: Cluster): number | null {
  const voters = nodes.filter(({ role }) => role === "voter");
  return 2 * voters.filter(({ alive }) => alive).length > voters.length ? leader : null;
}

/** The nodes with their load, and the actions of admins. */
export function NodeTable({ cluster, onChange }: NodeTableProps) {
  const names = texts.cluster.columns;
  const isLeader = ({ id }: ClusterNode): boolean => id === leaderOf(cluster);
  return (
    <Table
      label={texts.cluster.nodes}
      class="nodes"
      rows={cluster.nodes}
      keyOf={({ id }) => id}
      columns={[
        {
          title: names.node,
          show: ({ id, http }) => (
            <>
              {id} <span class="soft code wide">{http}</span>
            </>
          ),
        },
        { title: names.state, show: (node) => <State node={node} isLeader={isLeader(node)} /> },
        { title: names.load, show: (node) => <Load node={node} /> },
        { title: names.sandboxes, class: "wide", show: (node) => <Sandboxes node={node} /> },
        {
          title: names.disk,
          class: "number wide",
          show: ({ disk_free_mb: free }) => (free ? size(free * 1024) : "–"),
        },
        { title: names.version, class: "number wide", show: ({ version }) => version ?? "–" },
        isAdmin.value && {
          title: <span class="unseen">{names.actions}</span>,
          class: "actions",
          show: (node) => <Actions node={node} isLeader={isLeader(node)} onChange={onChange} />,
        },
      ]}
    />
  );
}

function State({ node, isLeader }: { node: ClusterNode; isLeader: boolean }) {
  const names = texts.cluster;
  const { alive, ready, draining, reason, role, labels, health } = node;
  const ailments = health?.ailments.map(({ message }) => message).join("; ");
  const isPlain = alive && !draining && !ailments;
  return (
    <span class="row">
      {!alive && <Badge tone="bad">{names.silent}</Badge>}
      {alive && draining && <Badge tone="warn">{names.draining}</Badge>}
      {ailments && <Badge tone="bad">{names.sick}</Badge>}
      {isPlain && ready && <Badge tone="good">{names.ready}</Badge>}
      {isPlain && !ready && <Badge tone="warn">{names.notReady}</Badge>}
      <span class={isLeader ? "leader" : "soft"}>{isLeader ? names.leader : names[role]}</span>
      {labels.length > 0 && <span class="soft">{labels.join(", ")}</span>}
      {ailments && <span class="soft reason">{ailments}</span>}
      {isPlain && reason && <span class="soft reason">{reason}</span>}
    </span>
  );
}

function Load({ node: { busy, slots } }: { node: ClusterNode }) {
  if (busy === null || slots === null) {
    return <>–</>;
  }
  return (
    <span class="load">
      <meter
        min={0}
        max={Math.max(slots, 1)}
        value={busy}
        aria-label={texts.cluster.load(busy, slots)}
      />
      <span class="soft">
        {busy}/{slots}
      </span>
    </span>
  );
}

function Sandboxes({ node: { sandboxes } }: { node: ClusterNode }) {
  const { warm = 0, starting = 0 } = sandboxes ?? {};
  const parts = [texts.cluster.warm(warm), starting > 0 && texts.cluster.starting(starting)];
  return <span class="soft">{sandboxes ? parts.filter(Boolean).join(", ") : "–"}</span>;
}

function Actions({
  node,
  isLeader,
  onChange,
}: {
  node: ClusterNode;
  isLeader: boolean;
  onChange: () => void;
}) {
  const names = texts.cluster;
  const item = (action: Action) => ({
    label: names[action].action,
    class: action,
    action: () => {
      const question = { ...names[action], title: names[action].title(node.id) };
      const write = () => actions[action](node).then(onChange);
      return confirm({ ...question, isDangerous: action === "remove" }, write);
    },
  });
  const resume = { label: names.resume, action: () => setDraining(node.id, false).then(onChange) };
  return (
    <Menu
      label={names.actions(node.id)}
      items={[
        node.draining ? resume : item("drain"),
        !isLeader && node.role === "voter" && node.alive && item("lead"),
        item("remove"),
      ]}
    />
  );
}
