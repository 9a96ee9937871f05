import { useMemo } from "react";
import { useEvents, useSaved, useStatus } from "roamcast/react";
import { openChat } from "./chat";

export function ChatView({ user, onSignOut }: { user: string; onSignOut(): unknown }) {
  const { client, save, load, erase } = useMemo(() => openChat(user), [user]);
  useEvents(client, save);
  const { state, outbox, problem } = useStatus(client);
  const saved = useSaved(client, load);
  const send = (form: FormData) => void client.broadcast(String(form.get("text"))).catch(alert);
  const signOut = () => Promise.all([onSignOut(), client.signOut({ leave: true }).then(erase)]).catch(alert);
  if (state === "signed-out") return <p>Signed out</p>;
  return <>
    <p>{problem ?? state}, {outbox} unsent <button onClick={signOut}>Sign out</button></p>
    <ol>{saved?.map(({ key, sender, text }) => <li key={key.join("/")}>{sender}: {text}</li>)}</ol>
    <form action={send}><input name="text" aria-label="Message" required /></form>
  </>;
}
