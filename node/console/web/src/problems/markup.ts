/** Turns a statement into a tree of harmless elements. This part of the console is loaded on demand. */
import { tex } from "@mdit/plugin-tex";
import { convertToHtml } from "@unified-latex/unified-latex-to-hast";
import { parse } from "@unified-latex/unified-latex-util-parse";
import type { Nodes } from "hast";
import { fromHtml } from "hast-util-from-html";
import { defaultSchema, sanitize, type Schema } from "hast-util-sanitize";
import MarkdownIt, { type StateInline } from "markdown-it";
import temml from "temml";

const markdown = new MarkdownIt({ html: true }).use(tex, {
  delimiters: "all",
  render: (formula: string, isDisplayed: boolean): string =>
    `<span class="${isDisplayed ? "display" : "inline"}-math">${markdown.utils.escapeHtml(formula)}</span>`,
});

/** Either `$$`, or a formula by Pandoc's rule: no space inside a `$`, and no digit after it. */
const DOLLARS = /\$\$|\$(?![ \t])((?:\\.|[^\\$])+)(?<![ \t])\$(?!\d)/sy;

/** Reads an inline formula. The plugin's own rule skips one that touches a word, as in `$i$th`. */
function readInlineFormula(state: StateInline, isSilent: boolean): boolean {
  DOLLARS.lastIndex = state.pos;
  const match = DOLLARS.exec(state.src);
  if (!match || DOLLARS.lastIndex > state.posMax) {
    return false;
  }

  const [text, formula] = match;
  if (!isSilent) {
    state.push(formula ? "math_inline" : "text", "", 0).content = formula ?? text;
  }
  state.pos += text.length;
  return true;
}

markdown.inline.ruler.at("math_inline_dollar", readInlineFormula);

const formulas = ["className", "inline-math", "display-math"] as ["className", ...string[]];

/** What may stay. Nothing of it runs, has a style, or loads anything. */
const SCHEMA: Schema = {
  tagNames: [
    ...(defaultSchema.tagNames ?? []).filter((name) => !/^(input|picture|source)$/.test(name)),
    ...["caption", "figcaption", "figure", "u"],
  ],
  attributes: {
    a: ["href"],
    img: ["alt", "src"],
    ol: ["start"],
    div: [formulas],
    span: [formulas],
    td: ["colSpan", "rowSpan"],
    th: ["colSpan", "rowSpan"],
  },
  protocols: { href: ["http", "https", "mailto"], src: ["data"] },
  strip: ["iframe", "noscript", "script", "style", "svg", "title"],
  required: {},
};

/** Commands of the classes of Kattis and Polygon, and those of plain LaTeX that stand for them. */
const COMMANDS: [RegExp, string][] = [
  [/^[^]*?\\begin\{document\}|\\end\{document\}[^]*/g, ""],
  [/\\(?:problemname|begin\{problem\})(\{[^{}]*\})(?:\s*\{[^{}]*\}){0,4}/g, "\\section*$1"],
  [/\\problemname\b/g, "\\section*"],
  [/\\begin\{(Input|Output|Interaction)\}|\\(Input|Output)File\b/g, "\\section*{$1$2}"],
  [/\\(Examples?|Interaction|Notes?|Scoring)\b/g, "\\section*{$1}"],
  [/\\end\{(?:problem|Input|Output|Interaction)\}|\\exmpfile\{[^{}]*\}\{[^{}]*\}/g, ""],
  [/\\illustration\{[^{}]*\}(\{[^{}]*\})/g, "\\includegraphics$1"],
  [/\\t\{/g, "\\texttt{"],
  [/(\\(?:begin|end))\{lstlisting\}/g, "$1{verbatim}"],
  [/\${3}/g, "$"],
];

function htmlOf(text: string, format: string): string {
  if (format === "latex") {
    const plain = COMMANDS.reduce((all, [own, usual]) => all.replace(own, usual), text);
    return convertToHtml(parse(plain));
  }
  return format === "markdown" ? markdown.render(text) : text;
}

export function treeOf(text: string, format: string): Nodes {
  return sanitize(fromHtml(htmlOf(text, format), { fragment: true }), SCHEMA);
}

/** Puts a formula into an element as MathML, or as its source if that is not valid. */
export function typeset(formula: string, element: HTMLElement, displayMode: boolean): void {
  try {
    temml.render(formula, element, { displayMode, throwOnError: true, maxSize: [20, 240] });
  } catch {
    element.textContent = formula;
  }
}
