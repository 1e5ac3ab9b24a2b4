/** One problem: its limits, test groups and test cases. */
import { useState } from "preact/hooks";

import { api, ApiError, data, type ProblemContent, type StoredProblem } from "../api/client";
import { titleOf } from "../api/languages";
import { isOwner, maySubmit } from "../api/session";
import { amount, duration, fullTime, size, visible } from "../format";
import { go, route } from "../route";
import { change } from "../run/program";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Question } from "../ui/dialog";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";

const REFRESH = 60_000;
/** Part of a text that is shown in the table, in characters. */
const SHOWN = 60;

type Test = ProblemContent["tests"][number];
type Groups = NonNullable<ProblemContent["groups"]>;

export function ProblemPage({ name }: { name: string }) {
  const owner = route.value.query.get("owner");
  const read = (signal: AbortSignal): Promise<StoredProblem> => {
    const query = { include: "content" as const, ...(owner !== null && { owner }) };
    const params = { path: { name }, query };
    return data(api.GET("/v1/problems/{name}", { params, signal }));
  };
  const { value: problem, error } = usePoll(read, REFRESH, `${name} ${owner}`);
  return (
    <main class="page" id="content">
      <a class="back" href="#/problems">
        {texts.problems.back}
      </a>
      {!problem && error instanceof ApiError && <Empty>{error.message}</Empty>}
      {!problem && !error && <Loading />}
      {problem && <Details problem={problem} />}
    </main>
  );
}

function Details({ problem }: { problem: StoredProblem }) {
  const { name, title, content } = problem;
  const [isRemoving, setRemoving] = useState(false);
  const names = texts.problems;
  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{title ?? name}</h1>
          <span class="soft">
            {names.version(name, problem.version, fullTime(problem.changed_at))}
          </span>
        </div>
        {maySubmit.value && (
          <div class="row">
            {(isOwner(problem.owner) || problem.owner === null) && (
              <Button
                kind="primary"
                icon="play"
                label={names.submit}
                onClick={() => {
                  change({ mode: "tests", problem: name });
                  go("#/run");
                }}
              />
            )}
            <Button kind="danger" label={names.remove.action} onClick={() => setRemoving(true)} />
          </div>
        )}
      </header>
      {content && (
        <div class="columns">
          <div>
            {content.groups && <GroupTable groups={content.groups} />}
            <TestTable tests={content.tests} />
          </div>
          <Limits content={content} />
        </div>
      )}
      {isRemoving && (
        <Question
          title={names.remove.title(name)}
          about={names.remove.about}
          action={names.remove.action}
          isDangerous
          onConfirm={async () => {
            const query = isOwner(problem.owner) ? {} : { owner: problem.owner ?? "" };
            await data(api.DELETE("/v1/problems/{name}", { params: { path: { name }, query } }));
            go("#/problems");
          }}
          onClose={() => setRemoving(false)}
        />
      )}
    </>
  );
}

/** Returns how the output is judged. */
function judgeOf({ checker, interactor }: ProblemContent): string {
  const names = texts.problems.judges;
  const kind = typeof checker === "string" ? checker : checker?.type;
  return interactor ? names.interactor : (names[kind as keyof typeof names] ?? names.lines);
}

function Limits({ content }: { content: ProblemContent }) {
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
    [names.cpu, limits?.cpu_ms && duration(limits.cpu_ms)],
    [names.wall, limits?.wall_ms && duration(limits.wall_ms)],
    [
      names.factors,
      Object.entries(factors ?? {})
        .map(([language, factor]) => names.factor(titleOf(language), amount(factor)))
        .join(", "),
    ],
    [names.memory, limits?.memory_kb && size(limits.memory_kb)],
    [names.output, limits?.output_kb && size(limits.output_kb)],
    [names.source, source && size(source)],
    [names.languages, languages?.map(titleOf).join(", ")],
    [names.judge, judgeOf(content)],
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

function TestTable({ tests }: { tests: Test[] }) {
  const names = texts.problems.tests;
  const rows = tests.map((test, place) => ({ ...test, place }));
  return (
    <section>
      <h2>{names.title}</h2>
      <Table
        label={names.title}
        rows={rows}
        keyOf={({ place }) => place}
        columns={[
          {
            title: names.name,
            class: "clip",
            show: ({ name, place }) => name ?? texts.run.test.name(place + 1),
          },
          tests.some(({ group }) => group) && {
            title: names.group,
            class: "clip wide",
            show: ({ group }) => group,
          },
          {
            title: names.input,
            class: "clip",
            show: (test) => (
              <Content text={test.stdin} binary={test.stdin_base64} sha256={test.stdin_sha256} />
            ),
          },
          {
            title: names.expected,
            class: "clip",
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
  return <span class="code">{visible((text ?? "").slice(0, SHOWN))}</span>;
}
