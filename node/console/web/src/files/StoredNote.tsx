import type { ComponentChildren } from "preact";

import { download } from "../api/transfers";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { nameOf } from "./names";

interface StoredNoteProps {
  sha256: string;
  name?: string;
  children?: ComponentChildren;
}

/** Stands for the content of a file that the cluster stores. */
export function StoredNote({ sha256, name = nameOf(sha256), children }: StoredNoteProps) {
  return (
    <p class="note row">
      <span class="grow" title={sha256}>
        {texts.run.isStored(name)}
      </span>
      <Button
        kind="quiet"
        icon="download"
        label={texts.files.download(name)}
        short
        onClick={() => download({ sha256, size: 0 }, name)}
      />
      {children}
    </p>
  );
}
