/** Data that is read again and again while a page is shown. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";

import { sleep } from "../api/connection";
import { ApiError } from "../api/errors";

/** Interval for data that does not change by itself. */
export const NEVER = 86_400_000;

export interface Polled<T> {
  /** The latest data. It stays while the cluster does not answer, but not after its deletion. */
  value: T | undefined;
  /** Error that the API has explained. Others are hidden by the next attempt. */
  error: ApiError | undefined;
  refresh: () => void;
}

function visible(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const check = (): void => {
      if (!document.hidden || signal.aborted) {
        document.removeEventListener("visibilitychange", check);
        resolve();
      }
    };
    document.addEventListener("visibilitychange", check);
    check();
  });
}

/** Reads data now and after each interval, while the page is visible. `key` names the data. */
export function usePoll<T>(
  read: (signal: AbortSignal) => Promise<T>,
  interval: number,
  key = "",
): Polled<T> {
  const [state, setState] = useState<{ key: string; value?: T; error?: ApiError }>({ key });
  const latest = useRef(read);
  latest.current = read;
  const wake = useRef(() => undefined as void);
  useEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    const run = async (): Promise<void> => {
      while (!signal.aborted) {
        const pause = new AbortController();
        wake.current = () => pause.abort();
        try {
          const value = await latest.current(signal);
          setState({ key, value });
        } catch (error) {
          if (error instanceof ApiError) {
            const isGone = error.problem?.status === 404;
            setState((before) => ({ ...(before.key === key && !isGone && before), key, error }));
          }
        }
        await sleep(interval, AbortSignal.any([signal, pause.signal])).catch(() => undefined);
        await visible(signal);
      }
    };
    void run();
    return () => stop.abort();
  }, [interval, key]);
  const refresh = useCallback(() => wake.current(), []);
  const isCurrent = state.key === key;
  return {
    value: isCurrent ? state.value : undefined,
    error: isCurrent ? state.error : undefined,
    refresh,
  };
}

/** Calls `refresh` when `version` changes. Unlike with a new key, the old data stays meanwhile. */
export function useRefresh(refresh: () => void, version: unknown): void {
  const seen = useRef(version);
  useEffect(() => {
    if (seen.current !== version) {
      seen.current = version;
      refresh();
    }
  }, [version]);
}
