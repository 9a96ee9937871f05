import type { Client } from "roamcast/browser";
import { useSaved, useUnsent } from "roamcast/react";
import { auth, type SignedIn } from "./auth";
import { Composer } from "./Composer";
import { DeleteAccount } from "./DeleteAccount";
import { draftOf, hasDrafts, signOutAndDiscardDrafts } from "./drafts";
import { showError } from "./errors";
import { Header } from "./Header";
import { checkRoomName, roomNameOf } from "./limits";
import { show } from "./navigation";
import { request } from "./requests";
import { loadLines, loadRefusals } from "./store";

interface Props {
  login: SignedIn;
  client: Client;
  rooms: string[] | null | undefined;
}

export function RoomList({ login, client, rooms }: Props) {
  const unsent = useUnsent(client);
  // A room with unsent lines stays in the list, even if the user is not in it.
  const names = [...new Set([...(rooms ?? []), ...unsent.map(({ headers }) => headers.room)])];

  async function join(name: string) {
    const room = roomNameOf(name);
    await request(client, "join", room);
    show(login.user, room);
  }

  async function signOut() {
    // Waiting lines outlast a sign-out, and are still sent. Drafts and the backend's refusals do not.
    const [hasText, refusals] = await Promise.all([hasDrafts(), loadRefusals(login.dataKey)]);
    const warnings = [
      refusals.length && "The server has refused some of your messages. Signing out discards them.",
      hasText && "You have typed text that is not sent. Signing out discards it.",
    ].filter(Boolean);
    if (warnings.length && !confirm(warnings.join("\n"))) return;
    await (hasText ? signOutAndDiscardDrafts() : auth.signOut());
  }

  return (
    <>
      <Header
        client={client}
        title={login.name}
        start={<img src="/icon.svg" alt="" width={36} height={36} />}
        end={
          <button type="button" className="quiet" onClick={() => signOut().catch(showError)}>
            Sign out
          </button>
        }
      />
      <main>
        <nav>
          {names.map((room) => {
            const count = unsent.filter(({ headers }) => headers.room === room).length;
            return <RoomLink key={room} login={login} client={client} room={room} unsent={count} />;
          })}
        </nav>
        {rooms && !names.length && (
          <p className="hint">You are in no room yet. Type a name below to join or create one.</p>
        )}
        {rooms === null && <p className="hint">Loading your rooms…</p>}
        {rooms && <DeleteAccount login={login} />}
      </main>
      <Composer label="Room name" action="Join" draft={draftOf(login.dataKey)} check={checkRoomName} onSubmit={join} />
    </>
  );
}

function RoomLink({ login, client, room, unsent }: { login: SignedIn; client: Client; room: string; unsent: number }) {
  const [last] = useSaved(client, () => loadLines(login.dataKey, room, 1)) ?? [];
  return (
    <button type="button" className="room" onClick={() => show(login.user, room)}>
      <span className="mark" aria-hidden>
        #
      </span>
      <div>
        <h2 dir="auto">{room}</h2>
        <p>{last?.author ? `${last.name}: ${last.text}` : last ? "No lines yet" : "Open to read"}</p>
      </div>
      {unsent > 0 && <span className="badge">{unsent} unsent</span>}
    </button>
  );
}
