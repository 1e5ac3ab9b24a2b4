import { offline, reload } from "./api/connection";
import { rights, setToken } from "./api/session";
import { pages } from "./pages";
import { claimStorage } from "./storage";
import { texts } from "./texts";
import { changeTheme, theme } from "./theme";
import { Button } from "./ui/controls";
import { Mark } from "./ui/icons";
import { Popup } from "./ui/menu";

export function Header({ current }: { current: string }) {
  const isDark = theme.value === "dark";
  return (
    <header class="top">
      <a class="skip" href="#content" onClick={skip}>
        {texts.navigation.skip}
      </a>
      <a class="brand" href="#/">
        <Mark />
        {texts.name}
      </a>
      <nav aria-label={texts.navigation.label}>
        {[...pages].map(
          ([name, page]) =>
            page.isAllowed() &&
            (page.place?.() ?? "tabs") === "tabs" && (
              <a key={name} href={`#/${name}`} aria-current={name === current ? "page" : undefined}>
                {page.title}
              </a>
            ),
        )}
      </nav>
      <span class="grow" />
      <Button
        kind="quiet"
        icon={isDark ? "sun" : "moon"}
        label={isDark ? texts.theme.light : texts.theme.dark}
        short
        onClick={changeTheme}
      />
      <Account />
      {offline.value && (
        <p class="offline" role="status">
          {texts.offline}
        </p>
      )}
    </header>
  );
}

/** Moves the focus behind the header. The fragment of the address belongs to the route. */
function skip(event: Event): void {
  event.preventDefault();
  const content = document.getElementById("content");
  content?.setAttribute("tabindex", "-1");
  content?.focus();
}

function Account() {
  const name = rights.value?.end_user ?? rights.value?.name;
  const role = rights.value?.role;
  if (!name || !role) {
    return null;
  }
  return (
    <Popup class="button quiet" button={name}>
      {(close) => (
        <div class="account">
          <strong>{name}</strong>
          <span class="soft">{texts.account.roles[role]}</span>
          {[...pages].map(
            ([path, page]) =>
              page.isAllowed() &&
              page.place?.() === "account" && (
                <a key={path} href={`#/${path}`} onClick={close}>
                  {page.title}
                </a>
              ),
          )}
          <Button icon="leave" label={texts.account.signOut} onClick={signOut} />
        </div>
      )}
    </Popup>
  );
}

function signOut(): void {
  setToken("");
  claimStorage(null);
  reload();
}
