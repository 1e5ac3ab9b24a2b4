/** What the pages of environments share. */
import type { components } from "../api/schema";
import { href } from "../route";
import { texts } from "../texts";
import { lazy } from "../ui/lazy";
import { Badge } from "../ui/status";

export type Build = components["schemas"]["Build"];
export type Environment = components["schemas"]["Environment"];

export const BuildDialog = lazy(() => import("./BuildDialog"));

const TONES = { building: "busy", ready: "good", failed: "bad" } as const;

/** Returns the link to an environment, which shows this build or else the newest. */
export function linkOf(name: string, build = ""): string {
  return href("environments", { name, build });
}

/** Returns the tags of a build. */
export function tagsOf({ tags }: Environment, build: string): string[] {
  return Object.keys(tags).filter((tag) => tags[tag] === build);
}

export function BuildBadge({ state }: Pick<Build, "state">) {
  return <Badge tone={TONES[state]}>{texts.environments.states[state]}</Badge>;
}

export function Tags({ tags }: { tags: string[] }) {
  return (
    <>
      {tags.map((tag) => (
        <span class="label" key={tag} title={tag}>
          {tag}
        </span>
      ))}
    </>
  );
}
