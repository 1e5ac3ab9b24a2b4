/** Editor for programs. Loaded apart from the rest, so that the page appears sooner. */
import { closeBrackets, closeBracketsKeymap } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import {
  bracketMatching,
  HighlightStyle,
  indentOnInput,
  indentUnit,
  syntaxHighlighting,
  type LanguageSupport,
  type StreamLanguage,
} from "@codemirror/language";
import { highlightSelectionMatches, searchKeymap } from "@codemirror/search";
import { Compartment, EditorState, Text, type Extension } from "@codemirror/state";
import {
  Decoration,
  drawSelection,
  EditorView,
  highlightActiveLine,
  highlightActiveLineGutter,
  keymap,
  lineNumbers,
} from "@codemirror/view";
import { tags } from "@lezer/highlight";

import { texts } from "../texts";

type Support = LanguageSupport | StreamLanguage<unknown>;

const script = (typescript: boolean): Promise<Support> =>
  import("@codemirror/lang-javascript").then(({ javascript }) => javascript({ typescript }));
const c = (): Promise<Support> => import("@codemirror/lang-cpp").then(({ cpp }) => cpp());
const clike = () => import("@codemirror/legacy-modes/mode/clike");
const shell = (): Promise<Support> =>
  legacy(import("@codemirror/legacy-modes/mode/shell").then((mode) => mode.shell));

/** Syntax of the languages, by the extension of a file. */
const syntaxes = new Map<string, () => Promise<Support>>([
  ["py", () => import("@codemirror/lang-python").then(({ python }) => python())],
  ["js", () => script(false)],
  ["mjs", () => script(false)],
  ["cjs", () => script(false)],
  ["ts", () => script(true)],
  ["c", c],
  ["h", c],
  ["cpp", c],
  ["cc", c],
  ["cxx", c],
  ["hpp", c],
  ["java", () => import("@codemirror/lang-java").then(({ java }) => java())],
  ["go", () => import("@codemirror/lang-go").then(({ go }) => go())],
  ["rs", () => import("@codemirror/lang-rust").then(({ rust }) => rust())],
  ["php", () => import("@codemirror/lang-php").then(({ php }) => php())],
  ["rb", () => legacy(import("@codemirror/legacy-modes/mode/ruby").then(({ ruby }) => ruby))],
  ["pl", () => legacy(import("@codemirror/legacy-modes/mode/perl").then(({ perl }) => perl))],
  ["cs", () => legacy(clike().then(({ csharp }) => csharp))],
  ["kt", () => legacy(clike().then(({ kotlin }) => kotlin))],
  ["sql", () => legacy(import("@codemirror/legacy-modes/mode/sql").then(({ sqlite }) => sqlite))],
  ["sh", shell],
  ["bash", shell],
]);

async function legacy(
  mode: Promise<Parameters<typeof StreamLanguage.define>[0]>,
): Promise<StreamLanguage<unknown>> {
  const { StreamLanguage } = await import("@codemirror/language");
  return StreamLanguage.define(await mode);
}

const theme = EditorView.theme({
  "&": { height: "100%", color: "var(--ink)", backgroundColor: "transparent" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "var(--mono)", overflow: "auto" },
  ".cm-content": { padding: "12px 0", caretColor: "var(--ink)" },
  ".cm-line": { padding: "0 16px 0 8px" },
  ".cm-gutters": { color: "var(--soft)", backgroundColor: "transparent", border: "none" },
  ".cm-lineNumbers .cm-gutterElement": { padding: "0 8px 0 16px", minWidth: "40px" },
  ".cm-activeLine, .cm-activeLineGutter": { backgroundColor: "var(--hover)" },
  ".cm-activeLineGutter": { color: "var(--ink)" },
  ".cm-line.cm-error": {
    backgroundColor: "color-mix(in srgb, var(--bad) 8%, transparent)",
    boxShadow: "inset 3px 0 var(--bad)",
  },
  ".cm-cursor": { borderLeftColor: "var(--ink)", borderLeftWidth: "2px" },
  "&.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground, .cm-selectionBackground":
    { backgroundColor: "var(--selected)" },
  "&.cm-focused .cm-matchingBracket": { backgroundColor: "var(--selected)" },
  ".cm-selectionMatch": { backgroundColor: "var(--hover)", outline: "1px solid var(--line)" },
  ".cm-panels": { color: "var(--ink)", backgroundColor: "var(--tint)" },
  ".cm-panels-bottom": { borderTop: "1px solid var(--line)" },
});

const colours = HighlightStyle.define([
  { tag: [tags.comment, tags.meta], color: "var(--code-comment)" },
  { tag: [tags.keyword, tags.modifier, tags.operatorKeyword], color: "var(--code-keyword)" },
  { tag: [tags.string, tags.special(tags.string), tags.regexp], color: "var(--code-string)" },
  { tag: [tags.number, tags.bool, tags.null, tags.atom], color: "var(--code-number)" },
  {
    tag: [tags.function(tags.variableName), tags.function(tags.propertyName), tags.macroName],
    color: "var(--code-function)",
  },
  { tag: [tags.typeName, tags.className, tags.namespace], color: "var(--code-type)" },
]);

const errorLine = Decoration.line({
  class: "cm-error",
  attributes: { title: texts.run.errorLine },
});

export interface EditorOptions {
  label: string;
  onChange: (text: string) => void;
  onRun: () => void;
}

export class Editor {
  private readonly view: EditorView;
  private readonly syntax = new Compartment();
  private readonly marks = new Compartment();
  private readonly options: EditorOptions;
  private extension = "";
  private key = "";
  /** Files that were shown before, with what can be undone. */
  private readonly states = new Map<string, EditorState>();

  constructor(parent: HTMLElement, options: EditorOptions) {
    this.options = options;
    // In a shadow root, CodeMirror adds its styles in a way that the Content-Security-Policy allows.
    const root = parent.shadowRoot ?? parent.attachShadow({ mode: "open" });
    this.view = new EditorView({ parent: root as unknown as Element, root });
    // Long code can be scrolled with the keyboard.
    this.view.scrollDOM.tabIndex = 0;
  }

  /** Shows a file. `extension` is that of its name, and `key` tells the files apart. */
  show(text: string, extension: string, key: string): void {
    this.states.set(this.key, this.view.state);
    this.key = key;
    this.extension = extension;
    const extensions = [this.extensions(), this.syntax.of([]), this.marks.of([])];
    const known = this.states.get(key);
    const isSame = known !== undefined && known.doc.eq(Text.of(text.split("\n")));
    this.view.setState(isSame ? known : EditorState.create({ doc: text, extensions }));
    void syntaxes
      .get(extension)?.()
      .then((support) => {
        if (this.extension === extension) {
          this.view.dispatch({ effects: this.syntax.reconfigure(support) });
        }
      })
      // The text stays without colours.
      .catch(() => undefined);
  }

  /** Marks the lines with these numbers as errors, until the text changes. */
  mark(lines: number[]): void {
    const { doc } = this.view.state;
    const ranges = lines
      .filter((line) => line >= 1 && line <= doc.lines)
      .map((line) => errorLine.range(doc.line(line).from));
    const marks = EditorView.decorations.compute(["doc"], (state) =>
      Decoration.set(state.doc === doc ? ranges : [], true),
    );
    this.view.dispatch({ effects: this.marks.reconfigure(marks) });
  }

  dispose(): void {
    this.view.destroy();
  }

  private extensions(): Extension {
    const { label, onChange, onRun } = this.options;
    const run = (): boolean => {
      onRun();
      return true;
    };
    return [
      keymap.of([{ key: "Mod-Enter", run }]),
      lineNumbers(),
      syntaxHighlighting(colours),
      theme,
      EditorView.contentAttributes.of({
        "aria-label": label,
        "aria-description": texts.run.editorHint,
      }),
      history(),
      drawSelection(),
      highlightActiveLine(),
      highlightActiveLineGutter(),
      highlightSelectionMatches(),
      indentUnit.of("    "),
      indentOnInput(),
      bracketMatching(),
      closeBrackets(),
      EditorView.updateListener.of((update) => {
        if (update.docChanged) {
          onChange(update.state.doc.toString());
        }
      }),
      keymap.of([
        ...closeBracketsKeymap,
        ...defaultKeymap,
        ...searchKeymap,
        ...historyKeymap,
        // Escape and then Tab leaves the editor.
        indentWithTab,
      ]),
    ];
  }
}
