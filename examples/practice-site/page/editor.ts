/** Keys of the editor. */

const INDENT = "    ";

/** Lets Tab indent. Shift+Tab, and Tab after Escape, still leave the editor. */
export function keepTab(editor: HTMLTextAreaElement): void {
  let mayLeave = false;
  editor.onkeydown = (event) => {
    if (event.key === "Tab" && !event.shiftKey && !mayLeave) {
      event.preventDefault();
      // Unlike setRangeText, this can be undone.
      document.execCommand("insertText", false, INDENT);
    }
    mayLeave = event.key === "Escape";
  };
}
