import { useEffect } from "preact/hooks";

import { offline } from "./api/connection";
import { rights } from "./api/session";
import { Header } from "./Header";
import { firstPage, pages } from "./pages";
import { route } from "./route";
import { SignIn } from "./SignIn";
import { texts } from "./texts";
import { WriteDialogs } from "./ui/dialog";
import { FullStorage } from "./ui/DraftBar";
import { Empty, Loading } from "./ui/status";
import { Transfers } from "./ui/Transfers";

export function App() {
  const user = rights.value;
  const [name = firstPage(), ...path] = route.value.path;
  const page = pages.get(name);
  useEffect(() => {
    document.title = [page?.title, texts.name].filter(Boolean).join(" · ");
  }, [page]);
  if (user === undefined) {
    return <main>{offline.value ? <Empty>{texts.offline}</Empty> : <Loading />}</main>;
  }
  if (user === null) {
    return <SignIn />;
  }
  return (
    <>
      <Header current={name} />
      <FullStorage />
      {page?.isAllowed() ? (
        page.show(path)
      ) : (
        <main id="content">
          <Empty>{texts.notFound}</Empty>
        </main>
      )}
      <Transfers />
      <WriteDialogs />
    </>
  );
}
