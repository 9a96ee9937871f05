import { useEffect, useState } from "react";
import type { Client } from "roamcast/browser";
import { useBatches, useObserver, useSaved, useStatus } from "roamcast/react";
import { auth, checkLogin, type SignedIn } from "./auth";
import { useRoom } from "./navigation";
import { addNotice } from "./notices";
import { Room } from "./Room";
import { RoomList } from "./RoomList";
import { useAskBackend } from "./requests";
import { loadRefusals, loadRooms, save, updateOf } from "./store";

const CHECK_MS = 10_000;

/** Everything that a user sees while signed in. */
export function Chat({ login, client }: { login: SignedIn; client: Client }) {
  useBatches(client, (events, { signal }) => save(login.dataKey, events, signal));
  const rooms = useSaved(client, () => loadRooms(login.dataKey));
  useGreeting(client, login);
  useRemoteSignOut(client, login);

  const room = useRoom(login.user);
  if (!room) return <RoomList login={login} client={client} rooms={rooms} />;
  return <Room key={room} login={login} client={client} room={room} isMember={rooms?.includes(room)} />;
}

/** Ask for the list of rooms after each connection. That also tells the backend to send to this device. */
function useGreeting(client: Client, login: SignedIn) {
  const [isAnswered, setAnswered] = useState(false);
  useEffect(() => client.onStatus(({ state }) => state !== "open" && setAnswered(false)), [client]);
  useObserver(client, (event) => {
    // An answer in the backlog is from an earlier connection.
    if (updateOf(event)?.type === "rooms" && !client.status.catchingUp) setAnswered(true);
  });
  useAskBackend(client, isAnswered ? null : { type: "rooms", login: login.id });
}

/**
 * Sign out if the backend has ended the login. A station's refusal is not authenticated, so it is only a reason to ask.
 *
 * A session that has only expired is no such reason, because its user signs in again and keeps everything.
 */
function useRemoteSignOut(client: Client, login: SignedIn) {
  const { problemCode } = useStatus(client);
  const hasProblem = problemCode !== null && problemCode !== "lapsed" && problemCode !== "sign-in";
  useEffect(() => {
    if (!hasProblem) return;
    async function check() {
      const ended = await checkLogin(login.id).catch(() => null); // offline
      if (!ended) return;
      addNotice(ended.reason, login);
      const refusals = ended.discard ? [] : await loadRefusals(login.dataKey).catch(() => []);
      if (refusals.length) addNotice("The messages that the server had refused were deleted.", login);
      if (auth.status.login?.id === login.id) await auth.signOut({ discard: ended.discard });
    }
    const timer = setInterval(check, CHECK_MS);
    check();
    return () => clearInterval(timer);
  }, [hasProblem, login]);
}
