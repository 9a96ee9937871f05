import { useRef } from "react";
import type { Client } from "roamcast/browser";
import { useSaved, useUnsent } from "roamcast/react";
import type { SignedIn } from "./auth";
import { Composer } from "./Composer";
import { draftOf } from "./drafts";
import { showError } from "./errors";
import { Header } from "./Header";
import { SavedLine, UnsentLine } from "./Lines";
import { checkLine } from "./limits";
import { show } from "./navigation";
import { request } from "./requests";
import { loadRefusals } from "./store";
import { Typing, useTypingNotice } from "./Typing";
import { useLines } from "./useLines";

interface Props {
  login: SignedIn;
  client: Client;
  room: string;
  /** Undefined while the list of rooms is not known. */
  isMember: boolean | undefined;
}

export function Room({ login, client, room, isMember }: Props) {
  const { lines, showEarlier, onScroll } = useLines(login, client, room, isMember);
  const refusals = useSaved(client, () => loadRefusals(login.dataKey));
  const requests = useUnsent(client).filter(({ headers }) => headers.room === room);
  // A saved line replaces its request, and a second try replaces the first.
  const replaced = new Set([...lines.map((line) => line.request), ...requests.map(({ headers }) => headers.repeats)]);
  const unsent = requests.filter(({ key }) => !replaced.has(key.join("/")));
  const draft = draftOf(login.dataKey, room);
  const noticeTyping = useTypingNotice(client, room);
  const scroller = useRef<HTMLElement>(null);

  async function say(text: string) {
    scroller.current?.scrollTo({ top: 0 }); // the end, because the column is reversed
    await request(client, "say", room, text);
  }

  async function joinOrLeave() {
    if (!isMember) await request(client, "join", room);
    else if (confirm(`Leave ${room}? You can join it again.`)) await request(client, "leave", room);
  }

  return (
    <>
      <Header
        client={client}
        title={`# ${room}`}
        start={
          <button type="button" className="quiet back" aria-label="All rooms" onClick={() => show(login.user)}>
            ‹
          </button>
        }
        end={
          <button type="button" className="quiet" onClick={() => joinOrLeave().catch(showError)}>
            {isMember ? "Leave" : "Join"}
          </button>
        }
      />
      <main className="lines" ref={scroller} onScroll={onScroll}>
        <ol>
          {lines.map((line, at) => (
            <SavedLine key={line.id} line={line} before={lines[at - 1]} isOwn={line.author === login.user} />
          ))}
          {unsent.map((message) => (
            <UnsentLine
              key={message.key.join("/")}
              login={login}
              client={client}
              message={message}
              refusals={refusals}
              draft={draft}
            />
          ))}
        </ol>
        {isMember === false && !unsent.length && <p className="hint">Join this room to read and write in it.</p>}
        {showEarlier && (
          <button type="button" className="quiet" onClick={showEarlier}>
            Show earlier lines
          </button>
        )}
      </main>
      <Typing client={client} room={room} />
      <Composer label="Message" action="Send" draft={draft} check={checkLine} onEdit={noticeTyping} onSubmit={say} />
    </>
  );
}
