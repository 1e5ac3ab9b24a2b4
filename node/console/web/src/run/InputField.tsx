import { FileChooser } from "../files/FileChooser";
import { StoredNote } from "../files/StoredNote";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import type { SourceFile } from "./files";
import { change, program } from "./program";

/** Standard input: a text, or a stored file. */
export function InputField() {
  const { stdin, stdinFile } = program.value;
  if (stdinFile) {
    return (
      <StoredNote sha256={stdinFile}>
        <Button label={texts.run.typeInput} onClick={() => change({ stdinFile: "" })} />
      </StoredNote>
    );
  }

  const choose = ([file]: SourceFile[]): void => {
    if (file?.content === undefined) {
      change({ stdinFile: file?.sha256 ?? "" });
    } else if (stdin) {
      program.replace({ ...program.value, stdin: file.content });
    } else {
      change({ stdin: file.content });
    }
  };
  return (
    <>
      <textarea
        class="code"
        aria-label={texts.run.input}
        placeholder={texts.run.inputHint}
        spellcheck={false}
        rows={Math.min(stdin.split("\n").length + 1, 10)}
        value={stdin}
        onInput={(event) => change({ stdin: event.currentTarget.value })}
      />
      <div class="row input-files">
        <FileChooser onChoose={choose} />
      </div>
    </>
  );
}
