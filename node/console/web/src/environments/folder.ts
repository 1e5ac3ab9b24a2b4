/** A directory that the user has chosen, for the packing that the TypeScript client does. */
import type { Folder } from "../../../../../clients/typescript/src/context";

export { pack } from "../../../../../clients/typescript/src/context";

/** Browsers do not tell modes. Docker gives this one to the files of Windows, for the same reason. */
const MODE = 0o755;

export function folderOf(chosen: readonly File[]): Folder {
  const files = new Map<string, File>();
  /** Names in each directory, and whether they are directories. */
  const folders = new Map<string, Map<string, boolean>>();
  for (const file of chosen) {
    const names = file.webkitRelativePath.split("/").slice(1);
    files.set(names.join("/"), file);
    let folder = "";
    for (const [depth, name] of names.entries()) {
      const listing = folders.get(folder) ?? new Map<string, boolean>();
      folders.set(folder, listing.set(name, depth < names.length - 1));
      folder += `${name}/`;
    }
  }
  // Browsers do not tell the times of directories.
  const newestMs = chosen.reduce((newest, file) => Math.max(newest, file.lastModified), 0);
  return {
    list: async (path) =>
      Array.from(folders.get(path) ?? [], ([name, isFolder]) => ({ name, isFolder })),
    entry: async (path) => {
      const content = files.get(path);
      return content
        ? { type: "file", mode: MODE, modifiedMs: content.lastModified, content }
        : { type: "folder", mode: MODE, modifiedMs: newestMs };
    },
    text: async (path) => files.get(path)?.text(),
  };
}
