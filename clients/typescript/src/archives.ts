/** Files that travel together as tar archives. */
import { type Entry, tar } from "./tar.js";
import type { Content } from "./transport.js";

export type File = [name: string, content: Blob];

const BLOCK = 512;
/** Most that a file takes in an archive beside its name and its content, in bytes. */
const OVERHEAD = 5 * BLOCK;
/** Most that the end of an archive takes, in bytes. */
const END = 22 * BLOCK;

export function fileOf(name: string, content: Content): File {
  // The format would cut these off.
  if (name.includes("\0") || name.endsWith("/")) {
    throw new RangeError(`${JSON.stringify(name)} is not the path of a file`);
  }
  return [name, new Blob([content as BlobPart])];
}

/** Yields consecutive files whose archive stays within the limits. A larger file is alone. */
export function* groups(files: File[], maxBytes: number, maxFiles = Infinity): Generator<File[]> {
  let group: File[] = [];
  let room = maxBytes - END;
  for (const [name, content] of files) {
    // UTF-8 has at most three bytes for each unit of a string.
    const size = 3 * name.length + content.size + OVERHEAD;
    if (group.length > 0 && (size > room || group.length === maxFiles)) {
      yield group;
      group = [];
      room = maxBytes - END;
    }
    group.push([name, content]);
    room -= size;
  }
  if (group.length > 0) {
    yield group;
  }
}

export function pack(files: File[], mode = 0o644): Blob {
  return tar(
    files.map(([name, content]): [string, Entry] => [
      name,
      { type: "file", mode, content, modifiedMs: 0 },
    ]),
  );
}

/** Returns the regular files of an archive that a node has written. */
export function unpack(archive: Uint8Array): Map<string, Uint8Array> {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  const text = (bytes: Uint8Array): string => decoder.decode(bytes).split("\0", 1)[0] ?? "";

  const files = new Map<string, Uint8Array>();
  let longName: string | undefined;
  for (let at = 0; archive[at];) {
    const header = archive.subarray(at, at + BLOCK);
    const size = parseInt(text(header.subarray(124, 136)), 8);
    const content = archive.subarray(at + BLOCK, at + BLOCK + size);
    at += BLOCK + Math.ceil(size / BLOCK) * BLOCK;

    const flag = text(header.subarray(156, 157));
    if (flag === "L") {
      longName = text(content);
    } else if (flag !== "K") {
      if (flag === "0" || flag === "") {
        files.set(longName ?? text(header.subarray(0, 100)), content);
      }
      longName = undefined;
    }
  }
  return files;
}
