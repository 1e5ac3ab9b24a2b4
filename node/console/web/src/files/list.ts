import { api, data, type StoredFile } from "../api/client";
import { readPages } from "../api/paging";

/** Number of files that are read. */
export const MOST = 5_000;

interface Files {
  /** The files, the latest first. */
  files: StoredFile[];
  /** True if there are more than were read. */
  isPart: boolean;
}

export async function readFiles(signal: AbortSignal): Promise<Files> {
  const { items, hasMore } = await readPages(MOST, async (query) => {
    const page = await data(api.GET("/v1/files", { params: { query }, signal }));
    return { items: page.files, next: page.next_cursor };
  });
  items.sort((one, other) => other.created_at.localeCompare(one.created_at));
  return { files: items, isPart: hasMore };
}
