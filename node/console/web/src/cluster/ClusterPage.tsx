/** The nodes, the queue, and the throughput and latency of the last hour. */
import { useState } from "preact/hooks";

import { api, data, type Cluster } from "../api/client";
import { titleOf } from "../api/languages";
import { isAdmin } from "../api/session";
import { amount, duration, size } from "../format";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { usePoll } from "../ui/poll";
import { Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { AddNode } from "./AddNode";
import { Chart } from "./Chart";
import { leaderOf, NodeTable } from "./NodeTable";

const REFRESH = 2_000;
const HISTORY_REFRESH = 10_000;

const priorities = ["high", "normal", "low"] as const;

type Queue = Awaited<ReturnType<typeof readQueue>>;

function readQueue(signal: AbortSignal) {
  return data(api.GET("/v1/queue", { signal }));
}

export function ClusterPage() {
  const cluster = usePoll((signal) => data(api.GET("/v1/cluster", { signal })), REFRESH);
  const queue = usePoll(readQueue, REFRESH);
  const [isAdding, setAdding] = useState(false);
  const error = cluster.error ?? queue.error;
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1>{texts.cluster.title}</h1>
        <span class="grow" />
        {isAdmin.value && cluster.value && (
          <Button icon="plus" label={texts.cluster.add.action} onClick={() => setAdding(true)} />
        )}
      </header>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!cluster.value && !error && <Loading />}
      {cluster.value && (
        <>
          <Summary cluster={cluster.value} queue={queue.value} />
          <NodeTable cluster={cluster.value} onChange={cluster.refresh} />
        </>
      )}
      <History />
      {queue.value && <QueuePanel queue={queue.value} />}
      {isAdding && cluster.value && (
        <AddNode nodes={cluster.value.nodes} onClose={() => setAdding(false)} />
      )}
    </main>
  );
}

function Summary({ cluster, queue }: { cluster: Cluster; queue: Queue | undefined }) {
  const names = texts.cluster;
  const { jobs, bytes } = cluster.queue;
  const facts: [string, string, string][] = [
    [names.running, amount(cluster.running), queue ? names.slots(queue.slots.all) : ""],
    [names.waiting, amount(jobs), jobs > 0 ? size(bytes / 1024) : ""],
    [names.rate, queue ? amount(queue.throughput.finished_per_s) : "–", names.overMinute],
    [names.finished, amount(cluster.finished.jobs), names.kept],
  ];
  return (
    <>
      {leaderOf(cluster) === null && <p class="warning">{names.noLeader}</p>}
      <dl class="summary">
        {facts.map(([name, value, more]) => (
          <div class="panel" key={name}>
            <dt>{name}</dt>
            <dd>
              <strong>{value}</strong> <span class="soft">{more}</span>
            </dd>
          </div>
        ))}
      </dl>
    </>
  );
}

function History() {
  const { value } = usePoll(
    (signal) => data(api.GET("/v1/cluster/history", { signal })),
    HISTORY_REFRESH,
  );
  const names = texts.cluster;
  const minutes = value?.minutes ?? [];
  return (
    <section aria-label={names.history}>
      <h2>{names.history}</h2>
      <div class="charts">
        <Chart
          title={names.throughput}
          minutes={minutes}
          lines={[{ name: names.finished, read: ({ finished }) => finished }]}
          format={amount}
          isSum
        />
        <Chart
          title={names.latency}
          minutes={minutes}
          lines={[
            { name: names.median, read: ({ median_ms: median }) => median },
            { name: names.p95, read: ({ p95_ms: p95 }) => p95 },
          ]}
          format={duration}
        />
      </div>
    </section>
  );
}

function QueuePanel({ queue }: { queue: Queue }) {
  const names = texts.cluster;
  const waiting = Object.entries(queue.languages);
  const time = (ms: number | null): string => (ms === null ? "–" : duration(ms));
  return (
    <section aria-label={names.queue}>
      <h2>{names.queue}</h2>
      <div class="columns even">
        <Table
          label={names.byPriority}
          rows={priorities.map((name) => ({ name, ...queue.priorities[name] }))}
          keyOf={({ name }) => name}
          columns={[
            { title: names.byPriority, show: ({ name }) => texts.priorities[name] },
            { title: names.jobs, class: "number", show: ({ jobs }) => amount(jobs) },
            { title: names.oldest, class: "number", show: (level) => time(level.oldest_wait_ms) },
            { title: names.estimate, class: "number", show: (l) => time(l.wait_estimate_ms) },
          ]}
        />
        {waiting.length === 0 ? (
          <p class="panel note">{names.queueEmpty}</p>
        ) : (
          <Table
            label={names.byLanguage}
            rows={waiting}
            keyOf={([language]) => language}
            columns={[
              { title: names.byLanguage, show: ([language]) => titleOf(language) },
              { title: names.jobs, class: "number", show: ([, { jobs }]) => amount(jobs) },
              { title: names.size, class: "number", show: ([, { bytes }]) => size(bytes / 1024) },
            ]}
          />
        )}
      </div>
    </section>
  );
}
