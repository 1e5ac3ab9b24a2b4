import { useState } from "preact/hooks";

import type { Job, TestResult } from "../api/client";
import { duration, percent, sentence, visible } from "../format";
import type { Calls } from "../problems/signature";
import { texts } from "../texts";
import { CallDetails } from "./CallDetails";
import { Button } from "./controls";
import { culprits, diff, diffOfBeginning, fold } from "./diff";
import { Notices } from "./Notices";
import { Badge, JobBadge } from "./status";
import { Text } from "./values";

/** Lines of a difference that are shown. */
const ROWS = 500;
/** Passed cases up to which those before the first failure are listed at once. */
const LEADING = 3;

/** Returns whether a case has ended well without anything to compare its result with. */
function lacksAnswer(test: TestResult): boolean {
  const answer = test.expected ?? test.expected_base64 ?? test.expected_sha256 ?? null;
  return test.verdict === "accepted" && answer === null;
}

/** Returns whether a job has only shown what the program does with the user's own cases. */
export function isUnchecked({ submission, tests }: Job): boolean {
  return Boolean(submission?.custom_tests) && tests.every(lacksAnswer);
}

interface TestResultsProps {
  job: Job;
  calls?: Calls | undefined;
  /** Names a case that has no name, by its number. */
  nameOf?: (place: number) => string;
}

/** Test cases of a job. The first one that was not accepted is open, as are the user's own. */
export function TestResults({ job, calls, nameOf = texts.run.test.name }: TestResultsProps) {
  const { tests, tests_passed: passed, tests_total: total, score } = job;
  const areOwn = Boolean(job.submission?.custom_tests);
  const firstFailure = tests.findIndex(({ verdict }) => verdict && verdict !== "accepted");
  const showsMessage =
    firstFailure < 0 || (job.verdict === "internal_error" && job.cause?.reason !== "invalid_input");
  const hasSum = total !== null && !areOwn && job.verdict !== "internal_error";
  const [showsAll, setShowsAll] = useState(false);
  const skipped = showsAll || !hasSum || firstFailure <= LEADING ? 0 : firstFailure;
  return (
    <div class="tests">
      {hasSum && (
        <p class="tests-sum">
          <strong>{texts.results.passed(passed ?? 0, total)}</strong>
          {score !== null && !job.samples_only && (
            <span>{texts.results.score(percent(score))}</span>
          )}
          {skipped > 0 && (
            <Button
              kind="quiet"
              label={texts.results.showFirst(skipped)}
              onClick={() => setShowsAll(true)}
            />
          )}
        </p>
      )}
      {tests.map(
        (test, place) =>
          place >= skipped && (
            <TestCase
              key={place}
              test={test}
              calls={calls}
              name={test.name ?? nameOf(place + 1)}
              isOwn={areOwn}
              isFirstFailure={place === firstFailure}
            />
          ),
      )}
      {job.message && showsMessage && <p class="note">{sentence(job.message)}</p>}
      <Notices job={job} />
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
  calls: Calls | undefined;
  name: string;
  isOwn: boolean;
  isFirstFailure: boolean;
}

export function TestCase({ test, calls, name, isOwn, isFirstFailure }: TestCaseProps) {
  // There can be a thousand test cases with long texts.
  const [isOpen, setOpen] = useState(isFirstFailure || isOwn);
  return (
    <details open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span class="test-name">{name}</span>
        {test.hidden && <Badge tone="plain">{texts.results.hidden}</Badge>}
        <span class="grow" />
        {!!test.wall_ms && (
          <span class="soft" title={texts.measures.ofCaseHint}>
            {texts.measures.ofCase(duration(test.wall_ms))}
          </span>
        )}
        {test.verdict ? (
          <JobBadge
            state="finished"
            verdict={test.verdict}
            cause={test.cause}
            {...(isOwn && lacksAnswer(test) && { tests_total: null })}
          />
        ) : (
          <Badge tone="plain">{texts.results.notRun}</Badge>
        )}
      </summary>
      {isOpen && <TestDetails test={test} calls={calls} />}
    </details>
  );
}

function TestDetails({ test, calls }: Pick<TestCaseProps, "test" | "calls">) {
  const { message, team_message: advice, stdin, expected, stdout, stderr, truncated } = test;
  if (stdout === undefined && stdin === undefined && test.hidden) {
    return (
      <div class="test-details">
        {test.exception && <p class="failure">{test.exception}</p>}
        <p class="note">{texts.results.secret}</p>
        {advice && <Text title={texts.results.message} text={advice} />}
      </div>
    );
  }
  if (calls || test.arguments || typeof test.returned === "string") {
    return <CallDetails test={test} calls={calls} />;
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
  const marked = culprits(isAccepted ? [] : rows);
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
                  <tr key={n} class={marked.has(row) ? "different" : ""}>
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
