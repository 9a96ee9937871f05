import { useAuth } from "roamcast/react";
import { auth } from "./auth";
import { showError } from "./errors";
import { useNotices } from "./notices";

/** Why the user was signed out, and what has become of their unsent messages. */
export function Farewell() {
  const { login, texts } = useNotices();
  const outbox = useAuth(auth).outboxes.find(({ user }) => user === login?.user);
  const reasons = outbox?.problemCode === "revoked" ? [outbox.problem, ...texts] : texts;

  async function discard(user: string) {
    if (confirm("Discard your unsent messages? This cannot be undone.")) await auth.discard(user);
  }

  if (!outbox && !texts.length) return null;
  return (
    <div role="status" className="notice">
      {[...new Set(reasons)].map((text) => (
        <p key={text}>{text}</p>
      ))}
      {outbox && (
        <>
          {outbox.pending > 0 && <p>{countOf(outbox.pending)} will be sent when this app is open and online.</p>}
          {outbox.failed > 0 && <p>{countOf(outbox.failed)} could not be sent. Sign in again to get the text back.</p>}
          <button type="button" className="quiet" onClick={() => discard(outbox.user).catch(showError)}>
            Discard unsent messages
          </button>
        </>
      )}
    </div>
  );
}

function countOf(messages: number) {
  return messages === 1 ? "1 message" : `${messages} messages`;
}
