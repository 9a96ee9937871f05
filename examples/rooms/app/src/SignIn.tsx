import { type SubmitEvent, useState } from "react";
import { contentOf, NoAnswer, post } from "./api";
import { auth, type Login } from "./auth";
import { Farewell } from "./Farewell";
import { PasswordField } from "./PasswordField";

export function SignIn() {
  const [error, setError] = useState("");
  const [running, setRunning] = useState<string | null>(null);

  async function submit(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const { action, ...fields } = Object.fromEntries(new FormData(event.currentTarget, event.nativeEvent.submitter));
    setError("");
    setRunning(String(action));
    try {
      await auth.signIn(await contentOf<Login>(post(String(action), fields)));
    } catch (failure) {
      const mayExist = failure instanceof NoAnswer && action === "sign-up";
      setError(`${(failure as Error).message}${mayExist ? " If the name is then taken, sign in with it." : ""}`);
    } finally {
      setRunning(null);
    }
  }

  return (
    <form className="sign-in credentials" onSubmit={submit}>
      <img src="/icon.svg" alt="" width={64} height={64} />
      <h1>Rooms</h1>
      <p className="tagline">Chat that keeps working in a tunnel.</p>
      <Farewell />
      <label>
        Name
        <input name="name" autoComplete="username" autoCapitalize="none" required />
      </label>
      <PasswordField error={error} />
      <button type="submit" name="action" value="sign-in" disabled={running !== null}>
        {running === "sign-in" ? "Signing in…" : "Sign in"}
      </button>
      <button type="submit" name="action" value="sign-up" disabled={running !== null} className="quiet">
        {running === "sign-up" ? "Creating the account…" : "Create account"}
      </button>
    </form>
  );
}
