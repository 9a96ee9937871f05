/** The lines on a room's screen. */

import { type UIEvent, useState } from "react";
import type { Client } from "roamcast/browser";
import { useSaved } from "roamcast/react";
import type { SignedIn } from "./auth";
import { useAskBackend } from "./requests";
import { type Line, loadLines } from "./store";

const PAGE = 50;
const END_PX = 4;
const NEWEST = { from: Infinity, earlier: PAGE };

/**
 * Return a room's lines from the device's copy, and ask the backend for those that the copy lacks.
 *
 * At the end of the room, these are the newest page. While the user reads further up, no line leaves or moves.
 */
export function useLines(login: SignedIn, client: Client, room: string, isMember: boolean | undefined) {
  const [{ from, earlier }, setRange] = useState(NEWEST);
  const loaded = useSaved(client, () => loadLines(login.dataKey, room, earlier, from), [from, earlier]);
  const [lines, setLines] = useState<Line[]>([]);
  if (loaded && loaded !== lines) setLines(loaded); // the former lines stay on the screen while more are read

  const oldest = lines[0];
  const previous = oldest?.previous;
  const isShort = !oldest || (previous && (previous >= from || lines.filter(({ id }) => id < from).length < earlier));
  const query = { type: "history", room, before: String(oldest?.id ?? "") };
  useAskBackend(client, isMember && loaded && isShort ? query : null);

  function onScroll({ currentTarget }: UIEvent<HTMLElement>) {
    if (currentTarget.scrollTop > -END_PX)
      setRange(NEWEST); // the column is reversed, so 0 is its end
    else if (oldest && from === Infinity) setRange({ from: oldest.id, earlier: 0 });
  }

  const showEarlier = oldest && previous ? () => setRange({ from: oldest.id, earlier: PAGE }) : null;
  return { lines, showEarlier, onScroll };
}
