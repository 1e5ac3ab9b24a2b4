/** List of environments. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { maySubmit } from "../api/session";
import { ago, fullTime } from "../format";
import { route } from "../route";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Pagination } from "../ui/filters";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { BuildBadge, BuildDialog, type Environment, linkOf, Tags } from "./builds";
import { EnvironmentPage } from "./EnvironmentPage";

const REFRESH = 5_000;

/** Shows the list, or the environment that the address names. */
export function EnvironmentsPage() {
  const { query } = route.value;
  const name = query.get("name");
  return name ? (
    <EnvironmentPage name={name} build={query.get("build")} key={name} />
  ) : (
    <List cursor={query.get("cursor") ?? ""} />
  );
}

function List({ cursor }: { cursor: string }) {
  const names = texts.environments;
  const { value, error } = usePoll(
    (signal) =>
      data(api.GET("/v1/environments", { params: { query: cursor ? { cursor } : {} }, signal })),
    REFRESH,
    cursor,
  );
  const [isBuilding, setBuilding] = useState(false);
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1 class="grow">{names.title}</h1>
        {maySubmit.value && (
          <Button kind="primary" icon="plus" label={names.add} onClick={() => setBuilding(true)} />
        )}
      </header>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value && value.environments.length > 0 && <EnvironmentTable rows={value.environments} />}
      {value?.environments.length === 0 && <Empty>{names.empty}</Empty>}
      <Pagination label={names.title} next={value?.next_cursor} />
      {isBuilding && <BuildDialog name="" onClose={() => setBuilding(false)} />}
    </main>
  );
}

function EnvironmentTable({ rows }: { rows: Environment[] }) {
  const names = texts.environments.columns;
  const now = Date.now();
  return (
    <Table
      label={texts.environments.title}
      class="environments"
      rows={rows}
      keyOf={({ name }) => name}
      columns={[
        {
          title: names.name,
          class: "clip",
          show: ({ name }) => (
            <a class="cover" href={linkOf(name)} title={name}>
              {name}
            </a>
          ),
        },
        {
          title: names.tags,
          class: "labels wide",
          show: ({ tags }) => <Tags tags={Object.keys(tags)} />,
        },
        { title: names.last, show: ({ builds: [last] }) => last && <BuildBadge {...last} /> },
        { title: names.builds, class: "number wide", show: ({ builds }) => builds.length },
        {
          title: names.changed,
          class: "number",
          show: ({ builds: [last] }) =>
            last && <span title={fullTime(last.changed_at)}>{ago(last.changed_at, now)}</span>,
        },
      ]}
    />
  );
}
