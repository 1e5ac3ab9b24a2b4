import type { TestResult } from "../api/client";
import { visible } from "../format";
import type { Calls } from "../problems/signature";
import { texts } from "../texts";
import { Sequence, Text, Value } from "./values";

/** A function test: why it failed, its arguments, both values, and what the program printed. */
export function CallDetails({ test, calls }: { test: TestResult; calls: Calls | undefined }) {
  const { message, team_message: advice, stdin, returned, expected, stdout, stderr } = test;
  const names = texts.results;
  const passed = test.arguments ?? (stdin ? [{ name: names.arguments, value: stdin }] : []);
  const isFailed = Boolean(test.verdict) && test.verdict !== "accepted";
  const hasReturned = typeof returned === "string";
  return (
    <div class="test-details">
      {message && <p class={isFailed ? "failure" : "note"}>{visible(message)}</p>}
      {advice && <Text title={names.message} text={advice} />}
      <div class="values">
        {passed.map(({ name, value }, place) => (
          <Value
            key={place}
            title={name}
            text={value}
            columns={calls?.parameters?.[place]?.columns}
          />
        ))}
      </div>
      <div class={`values ${isFailed && hasReturned ? "wrong" : ""}`}>
        {hasReturned && <Value title={names.returned} text={returned} columns={calls?.columns} />}
        {expected && <Value title={names.expected} text={expected} columns={calls?.columns} />}
      </div>
      {calls?.isClass && hasReturned && (
        <Sequence
          methods={passed[0]?.value ?? ""}
          passed={passed[1]?.value ?? ""}
          returned={returned}
          expected={expected ?? undefined}
        />
      )}
      {(test.stdin_sha256 || test.expected_sha256) && <p class="note">{names.stored}</p>}
      {stdout && <Text title={names.printed} text={stdout} />}
      {test.truncated?.stdout && <p class="note">{texts.run.truncated}</p>}
      {stderr && <Text title={texts.streams.stderr} text={stderr} />}
    </div>
  );
}
