/** Largest number of items that a list of the API returns at once. */
const MAX_PAGE = 500;

interface Page<T> {
  items: T[];
  next: string | null | undefined;
}

/** Reads so many items of a list, if it has as many. A page of the API can be short. */
export async function readPages<T>(
  wanted: number,
  read: (query: { limit: number; cursor?: string }) => Promise<Page<T>>,
): Promise<{ items: T[]; hasMore: boolean }> {
  const items: T[] = [];
  let cursor = "";
  do {
    const limit = Math.min(wanted - items.length, MAX_PAGE);
    const page = await read({ limit, ...(cursor && { cursor }) });
    items.push(...page.items);
    cursor = page.next ?? "";
  } while (cursor && items.length < wanted);
  return { items, hasMore: cursor !== "" };
}
