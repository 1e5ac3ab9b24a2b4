/** One problem: its statement, limits, test groups and test cases. */
import { useState } from "preact/hooks";

import { api, data, type ProblemContent, type StoredProblem } from "../api/client";
import { titleOf } from "../api/languages";
import { isAdmin, isEndUser, isOwner, mayEditProblems, maySubmit } from "../api/session";
import { amount, duration, fullTime, size, visible } from "../format";
import { rejudge } from "../rejudgings/start";
import { go, href, route } from "../route";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { lazy } from "../ui/lazy";
import { usePoll } from "../ui/poll";
import { Badge, Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { confirmLoss } from "../ui/write";
import { readProblem, referenceOf, solveLink } from "./reference";
import { Statement } from "./Statement";

const EditDialog = lazy(() => import("./EditDialog"));

const REFRESH = 60_000;
/** Part of a text that is shown in the table, in characters. */
const SHOWN = 2_000;

type Test = NonNullable<ProblemContent["tests"]>[number];
type Groups = NonNullable<ProblemContent["groups"]>;

export function ProblemPage({ name }: { name: string }) {
  const owner = route.value.query.get("owner");
  const read = (signal: AbortSignal) => readProblem(name, owner, signal);
  const { value: problem, error, refresh } = usePoll(read, REFRESH, `${name} ${owner}`);
  return (
    <main class="page" id="content">
      <a class="back" href="#/problems">
        {texts.problems.back}
      </a>
      {!problem && error && <Empty>{error.message}</Empty>}
      {!problem && !error && <Loading />}
      {problem && <Details problem={problem} onSaved={refresh} />}
    </main>
  );
}

function Details({ problem, onSaved }: { problem: StoredProblem; onSaved: () => void }) {
  const { name, title, owner, content } = problem;
  const [isEditing, setEditing] = useState(false);
  const names = texts.problems;
  const reference = referenceOf(problem);
  const isManaged = (isOwner(problem.owner) && !isEndUser.value) || isAdmin.value;
  const remove = async (): Promise<void> => {
    const params = { path: { name }, query: isOwner(owner) ? {} : { owner: owner ?? "" } };
    await confirmLoss({ ...names.remove, title: names.remove.title(name), owner }, () =>
      data(api.DELETE("/v1/problems/{name}", { params })),
    );
    go("#/problems");
  };
  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{title ?? name}</h1>
          <span class="soft">
            {names.version(reference, problem.version, fullTime(problem.changed_at))}
          </span>
        </div>
        <div class="row">
          {maySubmit.value && (
            <Button
              kind="primary"
              icon="play"
              label={names.submit}
              onClick={() => go(solveLink(reference))}
            />
          )}
          <a class="button" href={href("jobs", { problem: reference })}>
            {names.submissions}
          </a>
          {isOwner(problem.owner) && (
            <a class="button" href={href("results", { problem: reference })}>
              {names.results.title}
            </a>
          )}
          {mayEditProblems.value && isOwner(problem.owner) && (
            <>
              <Button label={names.edit.action} onClick={() => setEditing(true)} />
              <Button label={names.rejudge.action} onClick={() => rejudge([reference])} />
            </>
          )}
          {mayEditProblems.value && isManaged && (
            <Button kind="danger" label={names.remove.action} onClick={remove} />
          )}
        </div>
      </header>
      {content && (
        <div class="columns">
          <div>
            <Statement content={content} kind="panel" />
            {content.groups && <GroupTable groups={content.groups} />}
            {content.tests && (
              <TestTable
                title={isManaged ? names.tests.title : names.tests.samples}
                tests={content.tests}
              />
            )}
            <TestFiles title={names.starter} files={content.starter} />
            <TestFiles title={texts.run.unit.title} files={content.unit_tests?.files} />
            <TestFiles title={names.tests.hiddenFiles} files={content.unit_tests?.hidden_files} />
          </div>
          <Facts problem={problem} content={content} />
        </div>
      )}
      {isEditing && content && (
        <EditDialog problem={problem} onSaved={onSaved} onClose={() => setEditing(false)} />
      )}
    </>
  );
}

/** Returns how the output is judged. Only the owner gets the checker. */
function judgeOf({ checker, interactor }: ProblemContent): string | undefined {
  const names = texts.problems.judges;
  const kind = typeof checker === "string" ? checker : checker?.type;
  return interactor ? names.interactor : names[kind as keyof typeof names];
}

function compileArgsOf({ compile_args: args = [] }: ProblemContent): string {
  if (Array.isArray(args)) {
    return args.join(" ");
  }
  return Object.entries(args)
    .map(([language, own]) => `${titleOf(language)}: ${own.join(" ")}`)
    .join(", ");
}

/** Returns the size of the output that is checked. The result of a case keeps only `outputKb`. */
function checkedKb(outputKb: number, { tests }: StoredProblem): number {
  return tests > 0 ? Math.max(outputKb, Math.min(10 * outputKb, 16 * 1024)) : outputKb;
}

function Facts({ problem, content }: { problem: StoredProblem; content: ProblemContent }) {
  const names = texts.problems.limits;
  const {
    limits,
    time_factors: factors,
    languages,
    source_kb: source,
    passes,
    parallel,
    requires,
  } = content;
  const facts: [string, string | false | 0 | null | undefined][] = [
    [texts.jobs.labels, problem.labels?.join(", ")],
    [texts.problems.shared, texts.problems.sharedWith(problem.shared_with)],
    [texts.problems.tests.title, problem.tests ? amount(problem.tests) : texts.run.unit.title],
    [names.function, content.function],
    [
      texts.run.options.weights,
      Object.entries(content.unit_tests?.weights ?? {})
        .map((pair) => pair.join(": "))
        .join(", "),
    ],
    [names.cpu, limits?.cpu_ms && duration(limits.cpu_ms)],
    [names.wall, limits?.wall_ms && duration(limits.wall_ms)],
    [
      names.factors,
      Object.entries(factors ?? {})
        .map(([language, factor]) => names.factor(titleOf(language), amount(factor)))
        .join(", "),
    ],
    [names.memory, limits?.memory_kb && size(limits.memory_kb)],
    [names.output, limits?.output_kb && size(checkedKb(limits.output_kb, problem))],
    [names.source, source && size(source)],
    [names.languages, languages?.map(titleOf).join(", ")],
    [texts.run.options.environment, content.environment],
    [names.judge, judgeOf(content)],
    [names.feedback, content.feedback && names.firstFailure],
    [names.compileArgs, compileArgsOf(content)],
    [names.passes, passes && amount(passes)],
    [names.requires, requires?.join(", ")],
    [names.parallel, parallel && amount(parallel)],
    [
      names.included,
      Object.values(content.included ?? {})
        .flatMap((files) => files.map(({ name }) => name))
        .join(", "),
    ],
  ];
  return (
    <section class="panel facts">
      <header>
        <h2>{names.title}</h2>
      </header>
      <dl>
        {facts.map(
          ([name, value]) =>
            value && (
              <div key={name}>
                <dt>{name}</dt>
                <dd>{value}</dd>
              </div>
            ),
        )}
      </dl>
    </section>
  );
}

function GroupTable({ groups }: { groups: Groups }) {
  const names = texts.problems.groups;
  return (
    <section>
      <h2>{names.title}</h2>
      <Table
        label={names.title}
        rows={groups}
        keyOf={({ name }) => name}
        columns={[
          { title: names.name, class: "clip", show: ({ name }) => name },
          {
            title: names.points,
            class: "number",
            show: ({ points }) => (typeof points === "number" ? amount(points) : "–"),
          },
          {
            title: names.aggregation,
            class: "wide",
            show: ({ aggregation }) => names.aggregations[aggregation ?? "sum"],
          },
          {
            title: names.requires,
            class: "clip wide",
            show: ({ require_pass: required }) => required?.join(", "),
          },
        ]}
      />
    </section>
  );
}

function TestFiles({ title, files }: { title: string; files: Test["files"] }) {
  const names = texts.problems.tests;
  return files?.length ? (
    <section>
      <h2>{title}</h2>
      <Table
        label={title}
        class="cases"
        rows={files}
        keyOf={({ name }) => name}
        columns={[
          { title: names.name, class: "clip", show: ({ name }) => name },
          {
            title: names.content,
            show: (file) => (
              <Content text={file.content} binary={file.content_base64} sha256={file.sha256} />
            ),
          },
        ]}
      />
    </section>
  ) : null;
}

function TestTable({ title, tests }: { title: string; tests: Test[] }) {
  const names = texts.problems.tests;
  const rows = tests.map((test, place) => ({ ...test, place }));
  return (
    <section>
      <h2>{title}</h2>
      <Table
        label={title}
        class="cases"
        rows={rows}
        keyOf={({ place }) => place}
        columns={[
          {
            title: names.name,
            class: "clip",
            show: ({ name, place, hidden }) => (
              <>
                <p class="clip">{name ?? texts.run.test.name(place + 1)}</p>
                {hidden && <Badge tone="plain">{texts.results.hidden}</Badge>}
              </>
            ),
          },
          tests.some(({ group }) => group) && {
            title: names.group,
            class: "clip wide",
            show: ({ group }) => group,
          },
          {
            title: names.input,
            show: (test) => (
              <Content text={test.stdin} binary={test.stdin_base64} sha256={test.stdin_sha256} />
            ),
          },
          {
            title: names.expected,
            show: (test) => (
              <Content
                text={test.expected}
                binary={test.expected_base64}
                sha256={test.expected_sha256}
              />
            ),
          },
        ]}
      />
    </section>
  );
}

interface ContentProps {
  text: string | null | undefined;
  binary: string | null | undefined;
  sha256: string | null | undefined;
}

/** The beginning of a text, or what is there instead. */
function Content({ text, binary, sha256 }: ContentProps) {
  if (sha256) {
    return (
      <span class="soft" title={sha256}>
        {texts.problems.tests.file(sha256.slice(0, 12))}
      </span>
    );
  }
  if (binary) {
    return <span class="soft">{texts.problems.tests.binary}</span>;
  }
  const shown = text && text.length > SHOWN ? `${text.slice(0, SHOWN)}…` : text;
  return <pre class="code">{visible(shown ?? "")}</pre>;
}
