/** Directories of the file system, which only some runtimes have. */
import { type Folder, IGNORE_FILE } from "./context.js";
import { process } from "./runtime.js";

interface Kind {
  isFile(): boolean;
  isDirectory(): boolean;
  isSymbolicLink(): boolean;
}

interface Files {
  readdir(path: string, options: { withFileTypes: true }): Promise<(Kind & { name: string })[]>;
  lstat(path: string): Promise<Kind & { mode: number; mtimeMs: number }>;
  readFile(path: string): Promise<Uint8Array<ArrayBuffer>>;
  readlink(path: string): Promise<string>;
}

interface Paths {
  sep: string;
  resolve(...paths: string[]): string;
}

/** Loads a module of Node.js in a way that bundlers leave alone. */
function builtIn<T>(name: string): T {
  const module = process?.getBuiltinModule?.(`node:${name}`);
  if (!module) {
    const remedy = "pass `dockerfile` with `files` or `context` in place of a path";
    throw new RangeError(`this runtime has no file system: ${remedy}`);
  }
  return module as T;
}

/** Returns nothing in place of the error with this code. */
function unless<T>(code: string | false, result: Promise<T>): Promise<T | undefined> {
  return result.catch((error: { code?: string }) =>
    error.code === code ? undefined : Promise.reject(error),
  );
}

export function openFolder(top: string): Folder {
  const files = builtIn<Files>("fs/promises");
  const { resolve, sep } = builtIn<Paths>("path");
  return {
    async list(path, isExcluded) {
      const listing = files.readdir(resolve(top, path), { withFileTypes: true });
      const found = (await unless(isExcluded && "EACCES", listing)) ?? [];
      return found.map((entry) => ({ name: entry.name, isFolder: entry.isDirectory() }));
    },
    async entry(path) {
      const place = resolve(top, path);
      const status = await files.lstat(place);
      // Windows has no modes, and Docker gives its files this one.
      const mode = process?.platform === "win32" ? 0o755 : status.mode & 0o7777;
      const modifiedMs = status.mtimeMs;
      if (status.isFile()) {
        return { type: "file", mode, modifiedMs, content: new Blob([await files.readFile(place)]) };
      }
      if (status.isDirectory()) {
        return { type: "folder", mode, modifiedMs };
      }
      if (status.isSymbolicLink()) {
        const target = (await files.readlink(place)).replaceAll(sep, "/");
        return { type: "link", modifiedMs, target };
      }
      const remedy = `exclude it in ${IGNORE_FILE}`;
      throw new RangeError(`${place} is not a file, a directory or a link; ${remedy}`);
    },
    async text(path) {
      const content = await unless("ENOENT", files.readFile(resolve(top, path)));
      return content && new TextDecoder("utf-8", { fatal: true }).decode(content);
    },
  };
}
