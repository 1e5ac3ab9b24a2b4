import { useState } from "preact/hooks";

import { messageOf } from "./api/client";
import { rights, setToken } from "./api/session";
import { readRights } from "./start";
import { texts } from "./texts";
import { Button, Field } from "./ui/controls";
import { Mark } from "./ui/icons";

export function SignIn() {
  const [token, setText] = useState("");
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const signIn = async (): Promise<void> => {
    // Other characters cannot be sent in a header.
    if (!/^[\w.-]+$/.test(token)) {
      setError(texts.signIn.malformed);
      return;
    }
    setBusy(true);
    setToken(token);
    try {
      await readRights();
      if (!rights.value) {
        setToken("");
        setError(texts.signIn.rejected);
      }
    } catch (failure) {
      setError(messageOf(failure));
    }
    setBusy(false);
  };
  return (
    <main class="sign-in">
      <form
        class="panel"
        onSubmit={(event) => {
          event.preventDefault();
          void signIn();
        }}
      >
        <Mark />
        <h1>{texts.signIn.title}</h1>
        <p>{texts.signIn.about}</p>
        <Field label={texts.signIn.token} hint={texts.signIn.kept} error={error}>
          {(attributes) => (
            <input
              {...attributes}
              type="password"
              value={token}
              autocomplete="off"
              autofocus
              required
              onInput={(event) => setText(event.currentTarget.value.trim())}
            />
          )}
        </Field>
        <Button kind="primary" type="submit" label={texts.signIn.action} disabled={isBusy} />
      </form>
    </main>
  );
}
