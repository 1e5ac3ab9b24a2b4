import type { OutputFile } from "../api/client";
import { download } from "../api/transfers";
import { size, visible } from "../format";
import { texts } from "../texts";
import { Button } from "./controls";
import { Icon } from "./icons";

/** Formats that browsers show. A picture cannot run scripts. */
const images = new Map([
  ["png", "image/png"],
  ["jpg", "image/jpeg"],
  ["jpeg", "image/jpeg"],
  ["gif", "image/gif"],
  ["webp", "image/webp"],
  ["svg", "image/svg+xml"],
]);

/** Part of a text file that is shown. */
const SHOWN = 4_000;

function imageType(name: string): string | undefined {
  return images.get(name.split(".").pop()?.toLowerCase() ?? "");
}

function address({ name, content, content_base64: base64 }: OutputFile): string {
  const type = imageType(name) ?? "application/octet-stream";
  return base64 === undefined
    ? `data:${type};charset=utf-8,${encodeURIComponent(content ?? "")}`
    : `data:${type};base64,${base64}`;
}

/** Files that a program has created: pictures, the beginning of texts, and links to save them. */
export function FileList({ files: all }: { files: OutputFile[] }) {
  // A pattern that matches no file is no news.
  const files = all.filter(({ name, missing }) => !missing || !/[*?[]/.test(name));
  if (files.length === 0) {
    return null;
  }
  return (
    <section class="files" aria-label={texts.files.title}>
      {files.map((file) => (
        <figure key={file.name}>
          <figcaption>
            <strong>{file.name}</strong>
            {file.missing ? (
              <span class="soft">{file.missing}</span>
            ) : (
              <>
                <span class="soft">
                  {size((file.size ?? 0) / 1024)}
                  {file.truncated && !file.sha256 && `, ${texts.files.truncated}`}
                </span>
                <span class="grow" />
                <SaveButton file={file} />
              </>
            )}
          </figcaption>
          <Preview file={file} />
        </figure>
      ))}
    </section>
  );
}

/** Saves a file. A large one is in the cluster, and only its beginning came with the job. */
function SaveButton({ file }: { file: OutputFile }) {
  const { name, sha256, size: length } = file;
  const label = texts.files.download(name);
  const ownName = name.split("/").pop() ?? name;
  if (sha256) {
    const save = (): Promise<void> => download({ sha256, size: length ?? 0 }, ownName);
    return <Button kind="quiet" icon="download" label={label} short onClick={save} />;
  }
  return (
    <a
      class="button quiet short"
      href={address(file)}
      download={ownName}
      aria-label={label}
      title={label}
    >
      <Icon name="download" />
    </a>
  );
}

function Preview({ file }: { file: OutputFile }) {
  const { name, content, missing, truncated } = file;
  if (missing) {
    return null;
  }
  if (imageType(name) && !truncated) {
    return <img src={address(file)} alt={texts.files.image(name)} />;
  }
  return content ? (
    <pre class="output" tabIndex={0} aria-label={name}>
      {visible(content.slice(0, SHOWN))}
    </pre>
  ) : null;
}
