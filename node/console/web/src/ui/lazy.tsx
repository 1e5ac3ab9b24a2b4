import { signal } from "@preact/signals";
import type { FunctionComponent } from "preact";
import { useEffect } from "preact/hooks";

import { load } from "../api/connection";
import { perform } from "./write";

/** Returns a component whose code is loaded when it is first shown. */
export function lazy<P extends object>(
  part: () => Promise<{ default: FunctionComponent<P> }>,
): FunctionComponent<P> {
  const loaded = signal<FunctionComponent<P> | undefined>(undefined);
  return function Lazy(props) {
    const Loaded = loaded.value;
    useEffect(() => void perform(async () => (loaded.value ??= (await load(part)).default)), []);
    return Loaded ? <Loaded {...props} /> : null;
  };
}
