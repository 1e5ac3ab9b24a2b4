import { useState } from "preact/hooks";

import { ApiError, UserError } from "./api/errors";
import { setToken } from "./api/session";
import { readRights } from "./start";
import { texts } from "./texts";
import { Button, Field } from "./ui/controls";
import { Mark } from "./ui/icons";
import { useWrite } from "./ui/write";

export function SignIn() {
  const [token, setText] = useState("");
  const [error, setError] = useState("");
  const { isBusy, start } = useWrite(setError);
  const signIn = async (): Promise<void> => {
    // Other characters cannot be sent in a header.
    if (!/^[\w.-]+$/.test(token)) {
      throw new UserError(texts.signIn.malformed);
    }
    setToken(token);
    try {
      await readRights();
    } catch (failure) {
      setToken("");
      const isRejected = failure instanceof ApiError && failure.problem?.status === 401;
      throw isRejected ? new UserError(texts.signIn.rejected) : failure;
    }
  };
  return (
    <main class="sign-in">
      <form
        class="panel"
        onSubmit={(event) => {
          event.preventDefault();
          start(signIn);
        }}
      >
        <Mark />
        <h1>{texts.signIn.title}</h1>
        <p>{texts.signIn.about}</p>
        <Field label={texts.signIn.token} hint={texts.signIn.kept} error={error || undefined}>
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
        <Button kind="primary" type="submit" label={texts.signIn.action} isBusy={isBusy} />
      </form>
    </main>
  );
}
