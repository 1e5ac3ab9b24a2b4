import { useState } from "preact/hooks";

import type { Job, TestResult } from "../api/client";
import { duration, percent, sentence, uncoloured, visible } from "../format";
import { texts } from "../texts";
import { diff, diffOfBeginning, fold } from "./diff";
import { Badge, JobBadge } from "./status";

/** Lines of a difference that are shown. */
const ROWS = 500;

/** Test cases of a job. The first one that was not accepted is open. */
export function TestResults({ job }: { job: Job }) {
  const { tests, tests_passed: passed, tests_total: total, score } = job;
  const firstFailure = tests.findIndex(({ verdict }) => verdict && verdict !== "accepted");
  return (
    <div class="tests">
      {total !== null && (
        <p class="tests-sum">
          <strong>{texts.results.passed(passed ?? 0, total)}</strong>
          {score !== null && <span>{texts.results.score(percent(score))}</span>}
        </p>
      )}
      {tests.map((test, place) => (
        <TestCase key={place} test={test} place={place} isFirstFailure={place === firstFailure} />
      ))}
      {job.message && firstFailure < 0 && <p class="note">{sentence(job.message)}</p>}
      {job.stderr && (
        <div class="test-details">
          <Text title={texts.results.framework} text={job.stderr} />
          {job.truncated.stderr && <p class="note">{texts.run.truncated}</p>}
        </div>
      )}
    </div>
  );
}

interface TestCaseProps {
  test: TestResult;
  place: number;
  isFirstFailure: boolean;
}

function TestCase({ test, place, isFirstFailure }: TestCaseProps) {
  // There can be a thousand test cases with long texts.
  const [isOpen, setOpen] = useState(isFirstFailure);
  return (
    <details open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span class="test-name">{test.name ?? texts.run.test.name(place + 1)}</span>
        {test.hidden && <Badge tone="plain">{texts.results.hidden}</Badge>}
        <span class="grow" />
        {!!test.wall_ms && <span class="soft">{duration(test.wall_ms)}</span>}
        {test.verdict ? (
          <JobBadge state="finished" verdict={test.verdict} />
        ) : (
          <Badge tone="plain">{texts.results.notRun}</Badge>
        )}
      </summary>
      {isOpen && <TestDetails test={test} />}
    </details>
  );
}

function TestDetails({ test }: { test: TestResult }) {
  const { message, team_message: advice, stdin, expected, stdout, stderr, truncated } = test;
  if (stdout === undefined && stdin === undefined && test.hidden) {
    return (
      <div class="test-details">
        <p class="note">{texts.results.secret}</p>
        {advice && <Text title={texts.results.message} text={advice} />}
      </div>
    );
  }
  // A unit test has no input and no measurements, and its message quotes code.
  if (stdin === undefined && test.wall_ms === 0 && !stdout && !stderr) {
    return (
      <div class="test-details">
        <Text title={texts.results.message} text={message ?? ""} />
      </div>
    );
  }
  return (
    <div class="test-details">
      {message && <p class="note">{sentence(message)}</p>}
      {advice && <Text title={texts.results.message} text={advice} />}
      {stdin !== undefined && <Text title={texts.results.input} text={stdin} />}
      {expected === undefined || expected === null ? (
        <Text title={texts.results.printed} text={stdout ?? ""} />
      ) : (
        <Difference
          expected={visible(expected)}
          printed={visible(stdout ?? "")}
          isCut={truncated?.stdout ?? false}
          isAccepted={test.verdict === "accepted"}
          isWrong={test.verdict === "wrong_answer"}
        />
      )}
      {truncated?.stdout && <p class="note">{texts.run.truncated}</p>}
      {stderr && <Text title={texts.streams.stderr} text={stderr} />}
    </div>
  );
}

function Text({ title, text }: { title: string; text: string }) {
  return (
    <section>
      <h3>{title}</h3>
      <pre class="output" tabIndex={0} aria-label={title}>
        {uncoloured(text) || <span class="soft">{texts.results.nothing}</span>}
      </pre>
    </section>
  );
}

interface DifferenceProps {
  expected: string;
  printed: string;
  /** True if only the beginning of the printed text is known. */
  isCut: boolean;
  /** True if the checker has forgiven the differences. */
  isAccepted: boolean;
  isWrong: boolean;
}

/** Expected and printed lines side by side. */
function Difference({ expected, printed, isCut, isAccepted, isWrong }: DifferenceProps) {
  const rows = isCut ? diffOfBeginning(expected, printed) : diff(expected, printed);
  const isUnseen = isWrong && rows.every((row) => row.expected === row.printed);
  return (
    <>
      <div class="difference-scroll" tabIndex={0} role="group" aria-label={texts.results.printed}>
        <table class="difference">
          <thead>
            <tr>
              <th scope="col">{texts.results.expected}</th>
              <th scope="col">{texts.results.printed}</th>
            </tr>
          </thead>
          <tbody>
            {fold(rows)
              .slice(0, ROWS)
              .map((row, n) =>
                typeof row === "number" ? (
                  <tr key={n} class="folded">
                    <td colSpan={2}>{texts.results.equal(row)}</td>
                  </tr>
                ) : (
                  <tr key={n} class={isAccepted || row.expected === row.printed ? "" : "different"}>
                    <td>{row.expected ?? <i>{texts.results.extra}</i>}</td>
                    <td>{row.printed ?? <i>{texts.results.missing}</i>}</td>
                  </tr>
                ),
              )}
          </tbody>
        </table>
      </div>
      {isUnseen && <p class="note">{texts.results.unseen}</p>}
    </>
  );
}
