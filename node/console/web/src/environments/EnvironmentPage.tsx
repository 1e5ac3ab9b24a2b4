/** One environment: its builds, and the log of one of them. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { maySubmit, rights } from "../api/session";
import { ago, fullTime } from "../format";
import { go } from "../route";
import { create } from "../sessions/actions";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { usePoll, useRefresh } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { confirmLoss } from "../ui/write";
import { BuildLog } from "./BuildLog";
import {
  type Build,
  BuildBadge,
  BuildDialog,
  type Environment,
  linkOf,
  Tags,
  tagsOf,
} from "./builds";

const REFRESH = 3_000;

export function EnvironmentPage({ name, build }: { name: string; build: string | null }) {
  const { value, error, refresh } = usePoll(
    (signal) => data(api.GET("/v1/environments/{name}", { params: { path: { name } }, signal })),
    REFRESH,
  );
  useRefresh(refresh, build);
  return (
    <main class="page" id="content">
      <a class="back" href="#/environments">
        {texts.environments.back}
      </a>
      {!value && error && <Empty>{error.message}</Empty>}
      {!value && !error && <Loading />}
      {value && (
        <Details environment={value} id={build ?? value.builds[0]?.id ?? ""} onChange={refresh} />
      )}
    </main>
  );
}

interface DetailsProps {
  environment: Environment;
  /** The build that is shown. */
  id: string;
  onChange: () => void;
}

function Details({ environment, id, onChange }: DetailsProps) {
  const { name, builds } = environment;
  const names = texts.environments;
  const [isBuilding, setBuilding] = useState(false);
  // Unlike Python, a shell is in every image that can be built on.
  const start = () => create({ language: "bash", environment: `${name}:${id}` });
  const remove = async (): Promise<void> => {
    const owner = name.includes("/") ? name.split("/")[0] : rights.value?.name;
    await confirmLoss({ ...names.remove, title: names.remove.title(name), owner }, () =>
      data(api.DELETE("/v1/environments/{name}", { params: { path: { name } } })),
    );
    go("#/environments");
  };
  return (
    <>
      <header class="page-head environment-head">
        <h1 class="grow">{name}</h1>
        {maySubmit.value && (
          <div class="row">
            <Button
              kind="primary"
              icon="play"
              label={names.start}
              disabled={builds.find((build) => build.id === id)?.state !== "ready"}
              onClick={start}
            />
            {/* Only its owner builds an environment. */}
            {!name.includes("/") && (
              <Button label={names.again} onClick={() => setBuilding(true)} />
            )}
            <Button kind="danger" label={names.remove.action} onClick={remove} />
          </div>
        )}
      </header>
      <div class="columns environment">
        <BuildLog name={name} id={id} key={id} onEnd={onChange} />
        <BuildTable environment={environment} shown={id} />
      </div>
      {isBuilding && <BuildDialog name={name} onClose={() => setBuilding(false)} />}
    </>
  );
}

function BuildTable({ environment, shown }: { environment: Environment; shown: string }) {
  const names = texts.environments.columns;
  const now = Date.now();
  return (
    <Table<Build>
      label={names.builds}
      class="environments"
      rows={environment.builds}
      keyOf={({ id }) => id}
      columns={[
        {
          title: names.build,
          show: ({ id, changed_at: at }) => (
            <a
              class="cover"
              href={linkOf(environment.name, id)}
              title={fullTime(at)}
              aria-current={id === shown}
            >
              {ago(at, now)}
            </a>
          ),
        },
        { title: names.state, show: ({ state }) => <BuildBadge state={state} /> },
        {
          title: names.tags,
          class: "labels",
          show: ({ id }) => <Tags tags={tagsOf(environment, id)} />,
        },
      ]}
    />
  );
}
