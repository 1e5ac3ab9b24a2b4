/** Lists that open below a button. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { Icon } from "./icons";
import { perform } from "./write";

interface PopupProps {
  /** Content of the button. */
  button: ComponentChildren;
  /** Name of the button, if its content does not say enough. */
  label?: string;
  class?: string;
  children: (close: () => void) => ComponentChildren;
}

/** A button with content that opens below it. */
export function Popup({ button, label, class: name = "button", children }: PopupProps) {
  const [isOpen, setOpen] = useState(false);
  const root = useRef<HTMLDivElement>(null);
  const close = (): void => {
    setOpen(false);
    root.current?.querySelector("button")?.focus();
  };
  useEffect(() => {
    if (!isOpen) {
      return;
    }
    const outside = (event: Event): void => {
      if (!event.composedPath().includes(root.current as EventTarget)) {
        setOpen(false);
      }
    };
    document.addEventListener("pointerdown", outside);
    document.addEventListener("focusin", outside);
    return () => {
      document.removeEventListener("pointerdown", outside);
      document.removeEventListener("focusin", outside);
    };
  }, [isOpen]);
  return (
    <div
      class="popup"
      ref={root}
      onKeyDown={(event) => {
        if (event.key === "Escape" && isOpen) {
          // A dialog around it stays open.
          event.preventDefault();
          event.stopPropagation();
          close();
        }
      }}
    >
      <button
        type="button"
        class={name}
        aria-expanded={isOpen}
        aria-label={label}
        onClick={() => setOpen(!isOpen)}
      >
        {button}
      </button>
      {isOpen && <div class="popup-content">{children(close)}</div>}
    </div>
  );
}

interface MenuItem {
  label: string;
  class?: string;
  action: () => unknown;
}

/** The actions for one thing. `items` has false in place of those that do not apply. */
export function Menu({ label, items }: { label: string; items: (MenuItem | false)[] }) {
  const shown = items.filter((item) => item !== false);
  if (shown.length === 0) {
    return null;
  }
  return (
    <Popup class="button quiet short" label={label} button={<Icon name="more" />}>
      {(close) => (
        <div class="menu">
          {shown.map((item) => (
            <button
              key={item.label}
              type="button"
              class={item.class}
              onClick={() => {
                close();
                void perform(item.action);
              }}
            >
              {item.label}
            </button>
          ))}
        </div>
      )}
    </Popup>
  );
}
