import type { Job } from "../api/client";
import { sentence } from "../format";

interface NoticesProps {
  job: Job;
  /** True if the page shows the job's message, which repeats some notices. */
  showsMessage?: boolean;
}

/** The notices of a job, whatever their kinds. */
export function Notices({ job: { notices = [] }, showsMessage = false }: NoticesProps) {
  const shown = notices.filter((notice) => !(showsMessage && notice.in_message));
  return (
    <>
      {shown.map(({ text }) => (
        <p class="note" key={text}>
          {sentence(text)}
        </p>
      ))}
    </>
  );
}
