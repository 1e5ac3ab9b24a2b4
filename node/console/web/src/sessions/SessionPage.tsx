/** One session: code, a terminal, files, processes and the history of its runs. */
import { useState } from "preact/hooks";

import { api, data, type Session } from "../api/client";
import { titleOf } from "../api/languages";
import { mayManage, maySubmit } from "../api/session";
import { formDraft } from "../drafts";
import { fullTime } from "../format";
import { go } from "../route";
import { EditorView } from "../run/EditorView";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { DraftBar } from "../ui/DraftBar";
import { usePoll, useRefresh } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { useWrite } from "../ui/write";
import { confirmIn, copy, LOOK } from "./actions";
import { RunView } from "./RunView";
import { SessionFiles } from "./SessionFiles";
import { SessionLinks } from "./SessionLinks";
import { SessionProcesses } from "./SessionProcesses";
import { SessionTerminal } from "./SessionTerminal";

const REFRESH = 3_000;
/** Number of runs that are added at a time. */
const RUNS = 10;
/** Names of files by language, from which the editor takes the syntax. */
const FILES: Record<string, string> = {
  python: "a.py",
  javascript: "a.js",
  typescript: "a.ts",
  bash: "a.sh",
};

const codeOf = (id: string) => formDraft(`session.${id}`, { code: "" });

export function SessionPage({ id }: { id: string }) {
  const { value, error, refresh } = usePoll(
    (signal) =>
      data(api.GET("/v1/sessions/{id}", { params: { path: { id }, query: LOOK }, signal })),
    REFRESH,
    id,
  );
  return (
    <main class="page" id="content">
      <a class="back" href="#/sessions">
        {texts.sessions.back}
      </a>
      {!value && error && <Empty>{error.message}</Empty>}
      {!value && !error && <Loading />}
      {value && <Details session={value} onChange={refresh} />}
    </main>
  );
}

function Details({ session, onChange }: { session: Session; onChange: () => void }) {
  const { id, language, run: last } = session;
  const names = texts.sessions;
  const [shown, setShown] = useState(RUNS);
  const [hasTerminal, setTerminal] = useState(false);
  // The run of the editor's code, until it ends.
  const [awaited, setAwaited] = useState<number>();
  const [version, setVersion] = useState(0);
  const processes = usePoll(
    (signal) =>
      data(
        api.GET("/v1/sessions/{id}/processes", { params: { path: { id }, query: LOOK }, signal }),
      ),
    REFRESH,
  );
  const readFiles = (): void => setVersion((before) => before + 1);
  // Files change with each run, and at any time while there are processes.
  useRefresh(
    () => session.state === "live" && readFiles(),
    processes.value?.processes.length ? processes.value : `${last} ${session.expires_at}`,
  );
  const refresh = (): void => {
    onChange();
    processes.refresh();
    readFiles();
  };
  const remove = async (): Promise<void> => {
    await confirmIn(session, names.remove, () =>
      data(api.DELETE("/v1/sessions/{id}", { params: { path: { id } } })),
    );
    codeOf(id).clear();
    go("#/sessions");
  };
  const count = Math.min(Math.max(shown, last + 1 - (awaited ?? last)), last + 1);
  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{titleOf(language)}</h1>
          <span class="soft">
            <span class="code">{id}</span> · {names.about(fullTime(session.created_at))}
          </span>
          <p class="soft">
            {names.machine(session.node, session.user, session.environment ?? session.image)}
          </p>
          {session.end_user && <p class="soft">{texts.endUsers.named(session.end_user)}</p>}
        </div>
        {maySubmit.value && (
          <div class="row">
            <Button
              label={names.terminal.open}
              disabled={hasTerminal}
              onClick={() => setTerminal(true)}
            />
            {mayManage.value && (
              <Button icon="copy" label={names.copy} onClick={() => copy(id, null)} />
            )}
            <Button kind="danger" label={names.remove.action} onClick={remove} />
          </div>
        )}
      </header>
      <div class="columns session">
        {maySubmit.value && (
          <div>
            {hasTerminal && (
              <SessionTerminal session={id} onChange={refresh} onClose={() => setTerminal(false)} />
            )}
            <CodePanel
              session={session}
              isBusy={awaited !== undefined}
              onStart={(run) => {
                setAwaited(run);
                refresh();
              }}
            />
          </div>
        )}
        <div class="session-machine">
          <SessionProcesses session={id} polled={processes} onChange={refresh} />
          <SessionFiles session={session} version={version} onChange={refresh} />
          <SessionLinks session={session} onChange={onChange} />
        </div>
        <div>
          {Array.from({ length: count }, (_, place) => last - place).map((run) => (
            <RunView
              key={run}
              session={session}
              run={run}
              isLast={run === last}
              isAwaited={run === awaited}
              onEnd={() => {
                setAwaited((own) => (own === run ? undefined : own));
                refresh();
              }}
              onChange={refresh}
            />
          ))}
          {count <= last && <Button label={names.earlier} onClick={() => setShown(shown + RUNS)} />}
        </div>
      </div>
    </>
  );
}

interface CodePanelProps {
  session: Session;
  isBusy: boolean;
  onStart: (run: number) => void;
}

function CodePanel({ session: { id, language }, isBusy, onStart }: CodePanelProps) {
  const draft = codeOf(id);
  const { code } = draft.value;
  const names = texts.sessions;
  const writing = useWrite();
  const run = (): void => {
    if (!isBusy && code.trim()) {
      writing.start(async () => {
        const params = { path: { id }, query: { wait: 0 } };
        onStart((await data(api.POST("/v1/sessions/{id}/runs", { params, body: { code } }))).run);
      });
    }
  };
  return (
    <section class="panel session-code" aria-label={names.code}>
      <header>
        <h2>{names.code}</h2>
        <span class="grow" />
        <Button
          kind="primary"
          icon="play"
          label={names.run}
          hint={texts.run.shortcut}
          isBusy={isBusy || writing.isBusy}
          onClick={run}
        />
      </header>
      <DraftBar draft={draft} />
      <EditorView
        label={names.code}
        name={FILES[language] ?? ""}
        language={language}
        version={`${id} ${draft.replacements.value}`}
        text={code}
        onChange={(edited) => draft.set({ code: edited })}
        onRun={run}
      />
    </section>
  );
}
