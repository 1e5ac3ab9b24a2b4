import type { Job } from "../api/client";
import { sentence } from "../format";

/** The notices of a job, whatever their kinds. */
export function Notices({ job: { notices = [] } }: { job: Job }) {
  return (
    <>
      {notices.map(({ text }) => (
        <p class="note" key={text}>
          {sentence(text)}
        </p>
      ))}
    </>
  );
}
