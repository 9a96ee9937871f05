import { useEffect, useState, useSyncExternalStore } from "react";
import type { Client } from "roamcast/browser";
import { useBatches, useObserver, useSaved, useStatus } from "roamcast/react";
import { post } from "./api";
import { auth, type Login } from "./auth";
import { Room } from "./Room";
import { RoomList } from "./RoomList";
import { useAskBackend } from "./requests";
import { loadRooms, save, updateOf } from "./store";

const CHECK_MS = 10_000;

/** Everything that a user sees while signed in. */
export function Chat({ login, client }: { login: Login; client: Client }) {
  useBatches(client, (events, { signal }) => save(login.id, events, signal));
  const rooms = useSaved(client, () => loadRooms(login.id));
  useGreeting(client);
  useRemoteSignOut(client, login);

  const room = useSyncExternalStore(onHashChange, roomInAddress);
  if (!room) return <RoomList login={login} client={client} rooms={rooms} />;
  return <Room key={room} login={login} client={client} room={room} isMember={rooms?.includes(room)} />;
}

/** Ask for the list of rooms after each connection. That also tells the backend to send to this device. */
function useGreeting(client: Client) {
  const [isAnswered, setAnswered] = useState(false);
  useEffect(() => client.onStatus(({ state }) => state !== "open" && setAnswered(false)), [client]);
  useObserver(client, (event) => {
    // An answer in the backlog is from an earlier connection.
    if (updateOf(event)?.type === "rooms" && !client.status.catchingUp) setAnswered(true);
  });
  useAskBackend(client, isAnswered ? null : { type: "rooms" });
}

/** Sign out if the backend has ended the login. A station's refusal is not authenticated, so it is only a reason to ask. */
function useRemoteSignOut(client: Client, { token }: Login) {
  const hasProblem = useStatus(client).problemCode !== null;
  useEffect(() => {
    if (!hasProblem) return;
    const cancelled = new AbortController();
    const check = () =>
      post("check", {}, { token, signal: cancelled.signal })
        .then((response) => (response.status === 401 ? auth.signOut({ timeout: 0 }) : null))
        .catch(() => {}); // offline
    const timer = setInterval(check, CHECK_MS);
    check();
    return () => {
      clearInterval(timer);
      cancelled.abort();
    };
  }, [hasProblem, token]);
}

function roomInAddress() {
  return new URLSearchParams(location.hash.slice(1)).get("room")?.toLowerCase();
}

function onHashChange(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}
