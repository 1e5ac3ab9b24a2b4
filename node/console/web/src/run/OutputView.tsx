import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

import { uncoloured } from "../format";
import { texts } from "../texts";
import type { Block, Output } from "./output";

/** Elements of blocks. A block that has not changed keeps its element, which need not be compared. */
const elements = new WeakMap<Block, VNode>();

function element(block: Block): VNode {
  let found = elements.get(block);
  if (!found) {
    found = (
      <div class="output-block" key={block.id}>
        {block.parts.map(({ stream, text }, n) => (
          <span key={n} class={stream}>
            {uncoloured(text)}
          </span>
        ))}
      </div>
    );
    elements.set(block, found);
  }
  return found;
}

/** Output of a program as text. It follows the end unless the user has scrolled up. */
export function OutputView({ output }: { output: Output }) {
  const root = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);
  const blocks = output.blocks.value;
  useLayoutEffect(() => {
    const view = root.current;
    if (view && isAtEnd.current) {
      view.scrollTop = view.scrollHeight;
    }
  }, [blocks]);
  return (
    <pre
      class="output"
      ref={root}
      tabIndex={0}
      aria-label={texts.run.output}
      onScroll={({ currentTarget: view }) => {
        isAtEnd.current = view.scrollHeight - view.scrollTop - view.clientHeight < 24;
      }}
    >
      {blocks.map(element)}
    </pre>
  );
}
