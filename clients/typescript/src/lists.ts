/** Lists of the API, read page by page. Each has its items under the name of its path. */
import { queryOf, type Transport } from "./transport.js";

const PAGE_SIZE = 100;

type Page<T> = Record<string, T[]> & { next_cursor?: string | null };

/** Yields the items of a list, up to `limit`. */
export async function* list<T>(
  transport: Transport,
  name: string,
  filter: object,
  limit = Infinity,
): AsyncGenerator<T> {
  let left = limit;
  let cursor: string | undefined;
  do {
    const size = left === Infinity ? {} : { limit: Math.min(left, PAGE_SIZE) };
    const query = queryOf({ ...filter, cursor, ...size });
    const page = await transport.json<Page<T>>("GET", `/v1/${name}?${query}`);
    yield* page[name];
    left -= page[name].length;
    cursor = page.next_cursor ?? undefined;
  } while (cursor && left > 0);
}

export async function listAll<T>(transport: Transport, name: string, filter = {}): Promise<T[]> {
  const items = [];
  for await (const item of list<T>(transport, name, filter)) {
    items.push(item);
  }
  return items;
}
