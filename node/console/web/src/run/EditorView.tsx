import { useEffect, useLayoutEffect, useRef } from "preact/hooks";

import { load } from "../api/connection";
import type { Editor } from "./editor";

interface EditorViewProps {
  label: string;
  /** Name of the file. */
  name: string;
  language: string;
  /** Identifies the text. The editor shows `text` only when this changes, because the user edits it. */
  version: string;
  text: string;
  /** Numbers of the lines with errors. */
  marks?: number[] | undefined;
  onChange: (text: string) => void;
  onRun: () => void;
}

/** A file in an editor. Until the editor is loaded, the text is shown as it is. */
export function EditorView(props: EditorViewProps) {
  const parent = useRef<HTMLDivElement>(null);
  const editor = useRef<Editor>(undefined);
  const latest = useRef(props);
  latest.current = props;
  const mark = (): void => editor.current?.mark(latest.current.marks ?? []);
  const show = (): void => {
    const { name, language, text } = latest.current;
    editor.current?.show(text, name.split(".").pop() ?? "", `${language}/${name}`);
    mark();
  };
  useEffect(() => {
    let isGone = false;
    void load(() => import("./editor")).then(({ Editor: Loaded }) => {
      if (!isGone && parent.current) {
        editor.current = new Loaded(parent.current, {
          label: latest.current.label,
          onChange: (text) => latest.current.onChange(text),
          onRun: () => latest.current.onRun(),
        });
        show();
      }
    });
    return () => {
      isGone = true;
      editor.current?.dispose();
      editor.current = undefined;
    };
  }, []);
  // No key may arrive while the editor has the former file, because edits go to the new one.
  useLayoutEffect(show, [props.version]);
  useEffect(mark, [props.marks]);
  return (
    <div class="editor" ref={parent}>
      <pre class="editor-text">{props.text}</pre>
    </div>
  );
}
