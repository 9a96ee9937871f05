import { type SubmitEvent, useRef, useState } from "react";
import { contentOf, NoAnswer, post } from "./api";
import { auth, type Login } from "./auth";
import { showError } from "./errors";
import { addNotice } from "./notices";
import { PasswordField } from "./PasswordField";

/** A button, and a dialog that asks for the password. A device that is left signed in must not be enough. */
export function DeleteAccount({ login }: { login: Login }) {
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const dialog = useRef<HTMLDialogElement>(null);

  async function submit(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const password = new FormData(event.currentTarget).get("password");
    setError("");
    setBusy(true);
    try {
      await contentOf(post("delete-account", { password }, { token: login.token }));
      addNotice("Your account has been deleted.", login);
      await (auth.status.login?.id === login.id ? auth.signOut({ discard: true }) : auth.discard(login.user));
    } catch (failure) {
      const doubt = failure instanceof NoAnswer ? " The account may have been deleted all the same." : "";
      const message = (failure as Error).message + doubt;
      if (dialog.current?.open) setError(message);
      else showError(new Error(message)); // the browser's Back button has left this screen
    } finally {
      setBusy(false);
    }
  }

  function clear() {
    dialog.current?.querySelector("form")?.reset();
    setError("");
  }

  return (
    <>
      <button type="button" className="quiet danger" onClick={() => dialog.current?.showModal()}>
        Delete account
      </button>
      <dialog ref={dialog} aria-label="Delete account" closedby={isBusy ? "none" : "closerequest"} onClose={clear}>
        <form className="credentials" onSubmit={submit}>
          <p>
            Delete the account <bdi>{login.name}</bdi> and all its lines? This cannot be undone.
          </p>
          <PasswordField error={error} />
          <button type="submit" disabled={isBusy}>
            {isBusy ? "Deleting…" : "Delete for good"}
          </button>
          <button type="button" className="quiet" disabled={isBusy} onClick={() => dialog.current?.close()}>
            Cancel
          </button>
        </form>
      </dialog>
    </>
  );
}
