import { api, data } from "../api/client";
import { go, href } from "../route";
import { texts } from "../texts";
import { confirm } from "../ui/write";

/** Judges the submissions to these problems again, and opens the page of that rejudging. */
export async function rejudge(problems: string[]): Promise<void> {
  const { title, about, start } = texts.rejudgings.begin;
  let id = "";
  await confirm({ title: title(problems.join(", ")), about, action: start }, async () => {
    ({ id } = await data(api.POST("/v1/rejudgings", { body: { problems } })));
  });
  go(href(`rejudgings/${id}`));
}
