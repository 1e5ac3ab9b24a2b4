/** List of sessions. */
import { useState } from "preact/hooks";

import { api, data, type Session } from "../api/client";
import { titleOf } from "../api/languages";
import { isOwner, maySubmit } from "../api/session";
import { ago, ahead, fullTime } from "../format";
import { href, route } from "../route";
import { texts } from "../texts";
import { Button, Select } from "../ui/controls";
import { Pagination, parameters, TextFilter } from "../ui/filters";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { DeleteEndUser, endUserColumn } from "../usage/endUsers";
import { create } from "./actions";

const REFRESH = 10_000;
/** Languages of sessions. */
const LANGUAGES = ["python", "javascript", "typescript", "bash"];

export function SessionsPage() {
  const { end_user: endUser, cursor } = parameters();
  const params = { query: { ...(endUser && { end_user: endUser }), ...(cursor && { cursor }) } };
  const { value, error, refresh } = usePoll(
    (signal) => data(api.GET("/v1/sessions", { params, signal })),
    REFRESH,
    route.value.query.toString(),
  );
  const [language, setLanguage] = useState("python");
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1>{texts.sessions.title}</h1>
        <span class="grow" />
        {value && <DeleteEndUser rows={value.sessions} onDeleted={refresh} />}
        {maySubmit.value && (
          <div class="row">
            <Select
              label={texts.sessions.language}
              value={language}
              options={LANGUAGES.map((name) => [name, titleOf(name)] as const)}
              onChange={setLanguage}
            />
            <Button
              kind="primary"
              icon="plus"
              label={texts.sessions.create}
              onClick={() => create({ language })}
            />
          </div>
        )}
      </header>
      <search class="filters" aria-label={texts.jobs.filters}>
        <TextFilter name="end_user" />
      </search>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value && value.sessions.length > 0 && <SessionTable sessions={value.sessions} />}
      {value?.sessions.length === 0 && (
        <Empty>{endUser ? texts.sessions.emptyFiltered : texts.sessions.empty}</Empty>
      )}
      <Pagination label={texts.sessions.title} next={value?.next_cursor} />
    </main>
  );
}

function SessionTable({ sessions }: { sessions: Session[] }) {
  const names = texts.sessions.columns;
  const now = Date.now();
  return (
    <Table
      label={texts.sessions.title}
      class="sessions"
      rows={sessions}
      keyOf={({ id }) => id}
      columns={[
        {
          title: names.session,
          class: "clip",
          show: ({ id, language }) => (
            <a class="cover" href={href(`sessions/${id}`)}>
              {titleOf(language)}
            </a>
          ),
        },
        { title: names.id, class: "wide", show: ({ id }) => <span class="code soft">{id}</span> },
        sessions.some(({ owner }) => !isOwner(owner)) && {
          title: texts.jobs.owner,
          class: "owner",
          show: ({ owner }) => owner,
        },
        endUserColumn(sessions),
        { title: names.runs, class: "number", show: ({ run }) => run },
        {
          title: names.created,
          class: "number",
          show: ({ created_at: at }) => <span title={fullTime(at)}>{ago(at, now)}</span>,
        },
        {
          title: names.expires,
          class: "number wide",
          show: ({ expires_at: at }) => at && <span title={fullTime(at)}>{ahead(at, now)}</span>,
        },
      ]}
    />
  );
}
