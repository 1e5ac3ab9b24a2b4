/** The pictures of a statement. They come with the problem, so showing them needs no request. */
import type { ProblemContent } from "../api/client";

export type Pictures = NonNullable<ProblemContent["pictures"]>;

function decoded(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

/** Returns a `data:` address for the path in a statement, if the problem has that picture. */
export function addressOf(source: string, pictures: Pictures): string | undefined {
  if (source.startsWith("data:image/")) {
    return source;
  }
  const parts = decoded(source).trim().split(/[/\\]/);
  const path = parts.filter((part) => !/^\.{0,2}$/.test(part)).join("/");
  // LaTeX leaves out the extension, and a browser uploads a file without its directory.
  const [found] = [path, parts.at(-1)].flatMap((wanted) =>
    pictures.filter(({ name }) => name === wanted || name.replace(/\.\w+$/, "") === wanted),
  );
  if (!found) {
    return undefined;
  }
  const extension = found.name.replace(/.*\./, "").toLowerCase();
  const type = `image/${{ jpg: "jpeg", svg: "svg+xml" }[extension] ?? extension}`;
  return found.content_base64
    ? `data:${type};base64,${found.content_base64}`
    : `data:${type},${encodeURIComponent(found.content ?? "")}`;
}

/** Adds files to the pictures, in place of those with their names. */
export async function withFiles(pictures: Pictures, files: File[]): Promise<Pictures> {
  const read = async (file: File): Promise<Pictures[number]> => {
    const bytes = new Uint8Array(await file.arrayBuffer());
    const text = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
    return { name: file.name, content_base64: btoa(text) };
  };
  const others = pictures.filter(({ name }) => files.every((file) => file.name !== name));
  return [...others, ...(await Promise.all(files.map(read)))];
}
