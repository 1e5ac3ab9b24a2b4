/**
 * A directory as the context of a build: a tar archive that depends only on names, modes, times and contents.
 * The console uses this module too, so it needs nothing of Node.js.
 */
import { Patterns } from "./dockerignore.js";
import { type Entry, tar } from "./tar.js";

export const IGNORE_FILE = ".dockerignore";

/** A directory on a disk or in a browser. Paths are relative to it, and its own is empty. */
export interface Folder {
  /** Returns what a directory has. If it is excluded, it need not be readable. */
  list(path: string, isExcluded: boolean): Promise<{ name: string; isFolder: boolean }[]>;
  entry(path: string): Promise<Entry>;
  /** Returns the text of a file, or nothing if it is missing. */
  text(path: string): Promise<string | undefined>;
}

/** Returns the paths that are not excluded and their directories, in order. */
async function kept(
  top: Folder,
  patterns: Patterns,
  folder = "",
  [isFolderExcluded, above]: [boolean, ReadonlySet<number>] = [false, new Set()],
): Promise<string[]> {
  const found: string[][] = [];
  const listed = await top.list(folder, isFolderExcluded);
  for (const { name, isFolder } of listed.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const path = folder + name;
    const match = patterns.excludes(path, above);
    const [isExcluded] = match;
    const isEntered = isFolder && (!isExcluded || patterns.mayKeepWithin(path));
    const within = isEntered ? await kept(top, patterns, `${path}/`, match) : [];
    if (within.length > 0 || !isExcluded) {
      found.push([path], within);
    }
  }
  return found.flat();
}

/** Returns the archive of a directory. An ignore file beside the Dockerfile replaces that of the directory. */
export async function pack(folder: Folder, dockerfile: string | undefined): Promise<Blob> {
  const own = dockerfile === undefined ? undefined : await folder.text(dockerfile + IGNORE_FILE);
  const patterns =
    own === undefined
      ? new Patterns((await folder.text(IGNORE_FILE)) ?? "", IGNORE_FILE)
      : new Patterns(own, dockerfile + IGNORE_FILE);
  const entries: [string, Entry][] = [];
  for (const path of await kept(folder, patterns)) {
    // The node would apply the file that was replaced.
    if (own === undefined || path !== IGNORE_FILE) {
      entries.push([path, await folder.entry(path)]);
    }
  }
  return tar(entries);
}
