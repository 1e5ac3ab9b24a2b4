import type { Job } from "../api/client";

/** Returns the numbers of a file's lines that the errors of a failed job name. */
export function errorLines({ verdict, compile, stderr, tests }: Job, file: string): number[] {
  if (verdict === "accepted") {
    return [];
  }
  const failed = tests.filter((test) => test.verdict !== "accepted");
  const messages = [
    // After a successful compilation, these are only warnings.
    ...(verdict === "compile_error" ? [compile?.stdout, compile?.stderr] : []),
    stderr,
    ...failed.flatMap((test) => [test.stderr, test.message]),
  ];
  // Matches `a.py", line 3`, `a.sh: line 3`, `a.php on line 3`, `a.c:3` and `a.ts(3`, but not a
  // library's file of the same name.
  const name = file.replace(/\W/g, "\\$&");
  const place = String.raw`(?<![\w.-])${name}(?<!/lib/\S{0,200})(?:(?:",|:| on)? line |[:(])(\d+)`;
  const found = messages.join("\n").matchAll(new RegExp(place, "g"));
  return [...new Set(Array.from(found, ([, line]) => Number(line)))];
}
