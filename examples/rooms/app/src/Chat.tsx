import { useEffect, useState, useSyncExternalStore } from "react";
import type { Client } from "roamcast/browser";
import { useBatches, useObserver, useSaved, useStatus } from "roamcast/react";
import { post } from "./api";
import { auth, type Login } from "./auth";
import { Room } from "./Room";
import { RoomList } from "./RoomList";
import { useQuery } from "./requests";
import { loadRooms, save } from "./store";

/** Everything that a user sees while signed in. */
export function Chat({ login, client }: { login: Login; client: Client }) {
  useBatches(client, (events, { signal }) => save(login.id, events, signal));
  const rooms = useSaved(client, () => loadRooms(login.id));
  useGreeting(client);
  useRemoteSignOut(client, login);

  const room = useSyncExternalStore(onHashChange, () => new URLSearchParams(location.hash.slice(1)).get("room"));
  if (!room) return <RoomList login={login} client={client} rooms={rooms} />;
  return <Room key={room} login={login} client={client} room={room} isMember={rooms?.includes(room)} />;
}

/** Ask for the list of rooms after each connection. That also tells the backend to send to this device. */
function useGreeting(client: Client) {
  const isOpen = useStatus(client).state === "open";
  const [isAnswered, setAnswered] = useState(false);
  useObserver(client, (event) => {
    if (client.status.catchingUp) return; // an answer in the backlog is from an earlier connection
    if (event.type === "message" && JSON.parse(event.text).type === "rooms") setAnswered(true);
  });
  if (isAnswered && !isOpen) setAnswered(false);
  useQuery(client, isAnswered ? null : { type: "rooms" });
}

/** Sign out if the backend has ended the login. A station's refusal is not authenticated, so it is only a reason to ask. */
function useRemoteSignOut(client: Client, { token }: Login) {
  const { problemCode } = useStatus(client);
  useEffect(() => {
    if (!problemCode) return;
    const cancelled = new AbortController();
    post("check", {}, { token, signal: cancelled.signal })
      .then((response) => (response.status === 401 ? auth.signOut({ timeout: 0 }) : null))
      .catch(() => {}); // offline; the next problem causes another check
    return () => cancelled.abort();
  }, [problemCode, token]);
}

function onHashChange(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}
