/** The results of a run or a submission. */
import type { Job } from "../api/client";
import { sentence } from "../format";
import type { Calls } from "../problems/signature";
import { CompilerOutput, Status } from "../run/OutputPanel";
import { texts } from "../texts";
import { Notices } from "../ui/Notices";
import { TestResults } from "../ui/TestResults";
import type { Attempt, Part } from "./attempt";

interface ResultsProps {
  attempt: Attempt | undefined;
  calls: Calls | undefined;
}

export function Results({ attempt, calls }: ResultsProps) {
  if (!attempt) {
    return <p class="note">{texts.solve.noResult}</p>;
  }

  // All parts have the same program.
  const broken = attempt.parts.find(
    ({ execution }) => execution.job.value?.verdict === "compile_error",
  );
  return (
    <>
      {(broken ? [broken] : attempt.parts).map(({ kind, execution }) => (
        <section class="part" key={kind} aria-label={texts.solve.parts[kind]}>
          <div class="result" role="status">
            <h2>{texts.solve.parts[kind]}</h2>
            <Status execution={execution} />
          </div>
          {execution.problem.value && (
            <p class="note error" role="alert">
              {execution.problem.value}
            </p>
          )}
          {execution.job.value && <Judgement job={execution.job.value} kind={kind} calls={calls} />}
        </section>
      ))}
    </>
  );
}

const caseNames = {
  submission: texts.run.test.name,
  examples: texts.solve.example,
  own: texts.solve.ownCase,
};

interface JudgementProps {
  job: Job;
  kind: Part["kind"];
  calls: Calls | undefined;
}

/** What the compiler and the tests say about a program. */
function Judgement({ job, kind, calls }: JudgementProps) {
  const hasRun = job.verdict !== "compile_error";
  return (
    <>
      {hasRun && <TestResults job={job} calls={calls} nameOf={caseNames[kind]} />}
      <CompilerOutput job={job} />
      {!hasRun && job.message && <p class="note">{sentence(job.message)}</p>}
      {!hasRun && <Notices job={job} />}
    </>
  );
}
