/** One session: code, a terminal, files, processes and the history of its runs. */
import { useState } from "preact/hooks";

import { api, ApiError, data, messageOf, type Session } from "../api/client";
import { titleOf } from "../api/languages";
import { mayManage, maySubmit } from "../api/session";
import { fullTime } from "../format";
import { go } from "../route";
import { EditorView } from "../run/EditorView";
import { randomKey } from "../run/execution";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Question } from "../ui/dialog";
import { usePoll, useRefresh } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { copy, type Act } from "./actions";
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

export function SessionPage({ id }: { id: string }) {
  const { value, error, refresh } = usePoll(
    (signal) => data(api.GET("/v1/sessions/{id}", { params: { path: { id } }, signal })),
    REFRESH,
    id,
  );
  return (
    <main class="page" id="content">
      <a class="back" href="#/sessions">
        {texts.sessions.back}
      </a>
      {!value && error instanceof ApiError && <Empty>{error.message}</Empty>}
      {!value && !error && <Loading />}
      {value && <Details session={value} onChange={refresh} />}
    </main>
  );
}

function Details({ session, onChange }: { session: Session; onChange: () => void }) {
  const { id, language, run: last } = session;
  const names = texts.sessions;
  const [isRemoving, setRemoving] = useState(false);
  const [shown, setShown] = useState(RUNS);
  const [problem, setProblem] = useState("");
  const [hasTerminal, setTerminal] = useState(false);
  // The run of the editor's code, until it ends.
  const [awaited, setAwaited] = useState<number>();
  const [version, setVersion] = useState(0);
  const processes = usePoll(
    (signal) => data(api.GET("/v1/sessions/{id}/processes", { params: { path: { id } }, signal })),
    REFRESH,
  );
  const readFiles = (): void => setVersion((before) => before + 1);
  // Files change with each run, and at any time while there are processes. Reading them can restore
  // a parked session, which an open page must not do again and again.
  useRefresh(
    () => session.state === "live" && readFiles(),
    processes.value?.processes.length ? processes.value : `${last} ${session.expires_at}`,
  );
  const refresh = (): void => {
    onChange();
    processes.refresh();
    readFiles();
  };
  const act: Act = async (action) => {
    setProblem("");
    try {
      await action();
    } catch (error) {
      setProblem(messageOf(error));
    }
    refresh();
  };
  const count = Math.min(Math.max(shown, last + 1 - (awaited ?? last)), last + 1);
  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{titleOf(language)}</h1>
          <span class="soft">
            <span class="code">{id}</span>, {names.about(fullTime(session.created_at))}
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
              <Button
                icon="copy"
                label={names.copy}
                onClick={() => void act(() => copy(id, null))}
              />
            )}
            <Button kind="danger" label={names.remove.action} onClick={() => setRemoving(true)} />
          </div>
        )}
      </header>
      {problem && (
        <p class="error" role="alert">
          {problem}
        </p>
      )}
      <div class="columns session">
        {maySubmit.value && (
          <div>
            {hasTerminal && (
              <SessionTerminal session={id} onChange={refresh} onClose={() => setTerminal(false)} />
            )}
            <CodePanel
              session={session}
              isBusy={awaited !== undefined}
              act={act}
              onStart={setAwaited}
            />
          </div>
        )}
        <div class="session-machine">
          <SessionProcesses session={id} polled={processes} act={act} />
          <SessionFiles session={id} version={version} act={act} />
          <SessionLinks session={session} onChange={onChange} />
        </div>
        <div>
          {Array.from({ length: count }, (_, place) => last - place).map((run) => (
            <RunView
              key={run}
              session={id}
              run={run}
              isLast={run === last}
              isAwaited={run === awaited}
              onEnd={() => {
                setAwaited((own) => (own === run ? undefined : own));
                refresh();
              }}
              act={act}
            />
          ))}
          {count <= last && <Button label={names.earlier} onClick={() => setShown(shown + RUNS)} />}
        </div>
      </div>
      {isRemoving && (
        <Question
          title={names.remove.title}
          about={names.remove.about}
          action={names.remove.action}
          isDangerous
          onConfirm={async () => {
            await data(api.DELETE("/v1/sessions/{id}", { params: { path: { id } } }));
            go("#/sessions");
          }}
          onClose={() => setRemoving(false)}
        />
      )}
    </>
  );
}

interface CodePanelProps {
  session: Session;
  isBusy: boolean;
  act: Act;
  onStart: (run: number) => void;
}

function CodePanel({ session: { id, language }, isBusy, act, onStart }: CodePanelProps) {
  const [code, setCode] = useState("");
  const names = texts.sessions;
  const run = (): void => {
    if (isBusy || !code.trim()) {
      return;
    }
    const params = {
      path: { id },
      query: { wait: 0 },
      header: { "Idempotency-Key": randomKey() },
    };
    void act(async () => {
      const begun = await data(api.POST("/v1/sessions/{id}/runs", { params, body: { code } }));
      onStart(begun.run);
    });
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
          disabled={isBusy}
          onClick={run}
        />
      </header>
      <EditorView
        label={names.code}
        name={FILES[language] ?? ""}
        language={language}
        version={id}
        text={code}
        onChange={setCode}
        onRun={run}
      />
    </section>
  );
}
