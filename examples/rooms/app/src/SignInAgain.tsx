import { type SubmitEvent, useRef, useState } from "react";
import { contentOf, post } from "./api";
import { auth, type Login } from "./auth";
import { PasswordField } from "./PasswordField";

/** A notice, and a dialog that replaces an expired session. It signs nobody out, so the lines and the outbox stay. */
export function SignInAgain({ name }: Pick<Login, "name">) {
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const dialog = useRef<HTMLDialogElement>(null);

  async function submit(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const password = new FormData(event.currentTarget).get("password");
    setError("");
    setBusy(true);
    try {
      await auth.signIn(await contentOf<Login>(post("sign-in", { name, password })));
      dialog.current?.close();
    } catch (failure) {
      setError((failure as Error).message);
    } finally {
      setBusy(false);
    }
  }

  return (
    <>
      <div className="notice">
        <p>Your session has ended. Your messages stay on this device until you sign in again.</p>
        <button type="button" className="quiet" onClick={() => dialog.current?.showModal()}>
          Sign in again
        </button>
      </div>
      <dialog ref={dialog} aria-label="Sign in again" onClose={() => dialog.current?.querySelector("form")?.reset()}>
        <form className="credentials" onSubmit={submit}>
          <PasswordField error={error} />
          <button type="submit" disabled={isBusy}>
            {isBusy ? "Signing in…" : "Sign in"}
          </button>
          <button type="button" className="quiet" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
        </form>
      </dialog>
    </>
  );
}
