interface NodeProcess {
  platform: string;
  env: Record<string, string | undefined>;
  stderr: { isTTY?: boolean; write(text: string): void };
  getBuiltinModule?(name: string): unknown;
}

/** Node's `process`, which other runtimes may lack. */
export const process = (globalThis as { process?: NodeProcess }).process;
