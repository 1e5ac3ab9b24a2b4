import { api, data, type StoredFile } from "../api/client";

/** Number of files in one response of the API. */
const PAGE = 500;
/** Number of files that are read. */
export const MOST = 5_000;

interface Files {
  /** The files, the latest first. */
  files: StoredFile[];
  /** True if there are more than were read. */
  isPart: boolean;
}

export async function readFiles(signal: AbortSignal): Promise<Files> {
  const files: StoredFile[] = [];
  let cursor: string | null = null;
  do {
    const query = { limit: PAGE, ...(cursor !== null && { cursor }) };
    const page: { files: StoredFile[]; next_cursor: string | null } = await data(
      api.GET("/v1/files", { params: { query }, signal }),
    );
    files.push(...page.files);
    cursor = page.next_cursor;
  } while (cursor !== null && files.length < MOST);
  files.sort((one, other) => other.created_at.localeCompare(one.created_at));
  return { files, isPart: cursor !== null };
}
