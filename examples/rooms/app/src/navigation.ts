/**
 * Which room a tab shows.
 *
 * The address and the browser's history outlast a sign-out. So the address names no room, and each entry of the tab's
 * history has its room together with its user, for whom alone it counts.
 */

import { useLayoutEffect, useSyncExternalStore } from "react";
import { roomNameOf } from "./limits";

/** Go to a room, or to the list of rooms. */
export function show(user: string, room?: string) {
  history.pushState({ user, room }, "");
  dispatchEvent(new PopStateEvent("popstate"));
}

/** Return the room to show, or undefined for the list. A link that ends in `#room=NAME` opens that room. */
export function useRoom(user: string): string | undefined {
  const linked = useSyncExternalStore(onChange, () => new URLSearchParams(location.hash.slice(1)).get("room"));
  const chosen = useSyncExternalStore(onChange, () => (history.state?.user === user ? history.state.room : undefined));
  useLayoutEffect(() => {
    if (!linked) return;
    history.replaceState({ user, room: roomNameOf(linked) }, "", location.pathname);
    dispatchEvent(new PopStateEvent("popstate"));
  }, [user, linked]);
  return linked ? roomNameOf(linked) : chosen;
}

function onChange(changed: () => void) {
  addEventListener("popstate", changed);
  return () => removeEventListener("popstate", changed);
}
