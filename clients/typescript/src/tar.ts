/** Tar archives in GNU's format, without owners. */

const BLOCK = 512;
/** Size of which that of an archive is a multiple, in bytes. */
const RECORD = 20 * BLOCK;
/** Room for a name in a header, in bytes. A longer one is an entry of its own. */
const NAME = 100;

type Kind =
  | { type: "file"; mode: number; content: Blob }
  | { type: "folder"; mode: number }
  | { type: "link"; target: string };

/** A path, with the time of its last change in Unix milliseconds. */
export type Entry = Kind & { modifiedMs: number };

const encoder = new TextEncoder();

interface Header {
  name: string;
  flag: string;
  mode?: number;
  size?: number;
  time?: number;
  target?: string;
}

function header({ name, flag, mode = 0, size = 0, time = 0, target = "" }: Header): BlobPart {
  const block = new Uint8Array(BLOCK);
  const text = (at: number, value: string): void =>
    block.set(encoder.encode(value).subarray(0, NAME), at);
  const octal = (at: number, digits: number, value: number): void => {
    if (value >= 8 ** digits) {
      throw new RangeError(`${name} is too large for an archive`);
    }
    text(at, `${value.toString(8).padStart(digits, "0")}\0`);
  };
  text(0, name);
  octal(100, 7, mode);
  octal(108, 7, 0); // owner
  octal(116, 7, 0); // group
  octal(124, 11, size);
  octal(136, 11, time);
  text(148, " ".repeat(8)); // the checksum counts as spaces
  text(156, flag);
  text(157, target);
  text(257, "ustar  ");
  const checksum = block.reduce((sum, byte) => sum + byte);
  octal(148, 6, checksum);
  return block;
}

function padding(size: number, unit: number): BlobPart {
  return new Uint8Array((unit - (size % unit)) % unit);
}

function withContent(fields: Header, content: Blob): BlobPart[] {
  return [header({ ...fields, size: content.size }), content, padding(content.size, BLOCK)];
}

function longName(flag: "K" | "L", name: string): BlobPart[] {
  const isLong = encoder.encode(name).length > NAME;
  return isLong ? withContent({ name: "././@LongLink", flag }, new Blob([name, "\0"])) : [];
}

function partsOf(path: string, entry: Entry): BlobPart[] {
  const name = entry.type === "folder" ? `${path}/` : path;
  const time = Math.max(0, Math.floor(entry.modifiedMs / 1000));
  const fields = { name, time, mode: 0o777, ...entry };
  switch (entry.type) {
    case "file":
      return [...longName("L", name), ...withContent({ ...fields, flag: "0" }, entry.content)];
    case "folder":
      return [...longName("L", name), header({ ...fields, flag: "5" })];
    case "link":
      return [
        ...longName("K", entry.target),
        ...longName("L", name),
        header({ ...fields, flag: "2" }),
      ];
  }
}

/** Returns the archive of these paths, in their order. */
export function tar(entries: readonly [string, Entry][]): Blob {
  const parts = entries.flatMap(([path, entry]) => partsOf(path, entry));
  const archive = new Blob([...parts, new Uint8Array(2 * BLOCK)]);
  return new Blob([archive, padding(archive.size, RECORD)]);
}
