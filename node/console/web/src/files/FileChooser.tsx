/** Chooses files for a run: those of this computer, or one that the cluster stores. */
import type { StoredFile } from "../api/client";
import { hasScope, isOwner } from "../api/session";
import { upload } from "../api/transfers";
import { size } from "../format";
import type { SourceFile } from "../run/files";
import { texts } from "../texts";
import { FileButton } from "../ui/controls";
import { Popup } from "../ui/menu";
import { NEVER, usePoll } from "../ui/poll";
import { perform } from "../ui/write";
import { MOST, readFiles } from "./list";
import { nameOf, names } from "./names";

/** Size up to which a text is edited on the page and kept in its draft, in bytes. */
const EDITABLE = 256 * 1024;

/** Reads a short text. Stores any other file in the cluster, unchanged. */
async function take(file: File): Promise<SourceFile> {
  const { name } = file;
  if (file.size <= EDITABLE) {
    const bytes = await file.arrayBuffer();
    const content = new TextDecoder().decode(bytes);
    if (!/[\0\uFFFD]/.test(content)) {
      return { name, content };
    }
  }
  return { name, sha256: (await upload(file)).sha256 };
}

interface FileChooserProps {
  multiple?: boolean;
  onChoose: (files: SourceFile[]) => void;
  /** Shows a failure, in place of the page. */
  onError?: (message: string) => void;
}

export function FileChooser({ multiple = false, onChoose, onError }: FileChooserProps) {
  return (
    <>
      <FileButton
        label={multiple ? texts.run.upload : texts.run.uploadOne}
        multiple={multiple}
        onChoose={async (chosen) => onChoose(await Promise.all(chosen.map(take)))}
        onError={onError}
      />
      {hasScope("files") && (
        <Popup button={texts.run.stored}>
          {(close) => (
            <StoredFiles
              onChoose={(sha256) => {
                close();
                void perform(() => onChoose([{ name: nameOf(sha256), sha256 }]), onError);
              }}
            />
          )}
        </Popup>
      )}
    </>
  );
}

function StoredFiles({ onChoose }: { onChoose: (sha256: string) => void }) {
  const { value, error } = usePoll(readFiles, NEVER);
  const isNamed = ({ sha256 }: StoredFile): number => Number(names.value.has(sha256));
  const files = value?.files
    .filter(({ owner }) => isOwner(owner))
    .sort((a, b) => isNamed(b) - isNamed(a));
  if (!files?.length) {
    return <p class="soft">{error?.message ?? (files ? texts.storage.none : texts.loading)}</p>;
  }
  return (
    <div class="menu">
      {files.map((file) => (
        <button key={file.sha256} type="button" onClick={() => onChoose(file.sha256)}>
          {nameOf(file.sha256)} <small class="soft">{size(file.size / 1024)}</small>
        </button>
      ))}
      {value?.isPart && <p class="soft">{texts.storage.part(MOST)}</p>}
    </div>
  );
}
