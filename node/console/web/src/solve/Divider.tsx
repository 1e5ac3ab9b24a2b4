import { signal } from "@preact/signals";

import { store, stored } from "../storage";
import { texts } from "../texts";

const KEY = "share";
const LEAST = 30;
const MOST = 60;
const STEPS: Partial<Record<string, number>> = { ArrowLeft: -2, ArrowRight: 2 };

/** Width of the statement, in percent of the page. */
export const share = signal(Number(stored(KEY)) || 44);

function resize(percent: number): void {
  share.value = Math.min(Math.max(percent, LEAST), MOST);
  store(KEY, share.value);
}

/** The gap between statement and editor, which can be dragged. */
export function Divider() {
  return (
    <div
      class="divider"
      role="separator"
      tabIndex={0}
      aria-label={texts.solve.divider}
      aria-orientation="vertical"
      aria-valuemin={LEAST}
      aria-valuemax={MOST}
      aria-valuenow={Math.round(share.value)}
      onKeyDown={({ key }) => resize(share.value + (STEPS[key] ?? 0))}
      onPointerDown={({ currentTarget, pointerId }) => currentTarget.setPointerCapture(pointerId)}
      onPointerMove={({ currentTarget, pointerId, clientX }) => {
        if (currentTarget.hasPointerCapture(pointerId)) {
          resize((100 * clientX) / innerWidth);
        }
      }}
    />
  );
}
