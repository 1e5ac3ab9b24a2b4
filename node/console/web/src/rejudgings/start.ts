import { api, data } from "../api/client";
import { rights } from "../api/session";
import { go, href } from "../route";
import { texts } from "../texts";
import { confirm } from "../ui/write";

/** Judges the submissions to these problems again, and opens the page of that rejudging. */
export async function rejudge(references: string[]): Promise<void> {
  const { title, about, start } = texts.rejudgings.begin;
  // For an admin, a bare name would match the problems of all owners.
  const owner = rights.value?.name;
  const problems = references.map((name) =>
    owner && !name.includes("/") ? `${owner}/${name}` : name,
  );
  let id = "";
  await confirm({ title: title(references.join(", ")), about, action: start }, async () => {
    ({ id } = await data(api.POST("/v1/rejudgings", { body: { problems } })));
  });
  go(href(`rejudgings/${id}`));
}
