/** Presentation of a problem's statement. */
import MarkdownIt from "markdown-it";
import type { ProblemOptions } from "quorun";

import { element } from "./dom.js";

// Imported statements are the work of strangers. With `html: false`, their tags stay text. The
// library also refuses `javascript:` links.
const markdown = new MarkdownIt({ html: false });

// Only the problem's own pictures are shown, so that a statement cannot track its readers.
markdown.renderer.rules.image = (tokens, index, _options, env) => {
  const pictures = env?.pictures as ProblemOptions["pictures"];
  const token = tokens[index];
  const source = token.attrGet("src")?.toString().replace(/^\.\//, "");
  const picture = pictures?.find(({ name }) => encodeURI(name) === source);
  if (!picture) {
    return markdown.utils.escapeHtml(token.content);
  }

  // Browsers recognize the other formats by their content.
  const type = /\.svg$/i.test(picture.name) ? "image/svg+xml" : "image/png";
  const image = element("img");
  image.alt = token.content;
  image.src = picture.content_base64
    ? `data:${type};base64,${picture.content_base64}`
    : `data:${type},${encodeURIComponent(picture.content ?? "")}`;
  return image.outerHTML;
};

/** Renders Markdown. Other formats are shown as text. */
export function renderStatement({
  statement = "",
  statement_format: format,
  pictures,
}: ProblemOptions): HTMLElement {
  const container = element("div");
  if (format === "markdown") {
    container.innerHTML = markdown.render(statement, { pictures });
  } else {
    container.innerText = statement;
  }
  return container;
}
