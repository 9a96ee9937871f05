import type { Client, UnsentMessage } from "roamcast/browser";
import type { SignedIn } from "./auth";
import type { Draft } from "./drafts";
import { showError } from "./errors";
import { repeat } from "./requests";
import { deleteRefusal, type Line, type Refusal } from "./store";

const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: "medium" });

/** A line that the backend has accepted. */
export function SavedLine({ line, before, isOwn }: { line: Line; before: Line | undefined; isOwn: boolean }) {
  const day = DAY.format(line.time);
  if (!line.author) return <li className="hint">This room was created on {day}</li>;
  return (
    <>
      {(!before || DAY.format(before.time) !== day) && <li className="hint">{day}</li>}
      <li className={isOwn ? "line own" : "line"}>
        {!isOwn && line.author !== before?.author && <b dir="auto">{line.name}</b>}
        <p dir="auto">{line.text}</p>
        <small>
          {TIME.format(line.time)}
          {isOwn && <Ticks isDelivered={!!line.delivered} />}
        </small>
      </li>
    </>
  );
}

/** One tick says that the backend has the line, and two that a device of another member has it. */
function Ticks({ isDelivered }: { isDelivered: boolean }) {
  return (
    <svg className={isDelivered ? "ticks delivered" : "ticks"} viewBox="0 0 18 12" role="img">
      <title>{isDelivered ? "Delivered" : "Sent"}</title>
      <path d={isDelivered ? "M1 7l3 3 8-8M9 10l8-8" : "M3 7l3 3 8-8"} />
    </svg>
  );
}

interface Props {
  login: SignedIn;
  client: Client;
  message: UnsentMessage;
  refusals: Refusal[] | undefined;
  draft: Draft;
}

/** A request that is on its way, or that a station or the backend has refused. */
export function UnsentLine({ login, client, message, refusals, draft }: Props) {
  const { key, state, text, headers } = message;
  const { type } = headers;
  const failure = refusals?.find((refusal) => refusal.request === key.join("/"))?.reason ?? failureOf(message);

  async function discard() {
    if (await client.dismiss(key)) await deleteRefusal(login.dataKey, key.join("/"));
  }

  async function edit() {
    draft.edit(`${draft.state.text} ${text}`.trim());
    await discard();
  }

  return (
    <li className={failure ? "line own failed" : "line own pending"}>
      <p dir="auto">{type === "say" ? text : <i>{type === "join" ? "Join" : "Leave"} this room</i>}</p>
      <small>{failure ?? (state === "pending" ? "Waiting to send" : "Sending…")}</small>
      {failure && (
        <div>
          <button
            type="button"
            className="quiet"
            onClick={() => repeat(client, message).then(discard).catch(showError)}
          >
            Try again
          </button>
          {type === "say" && (
            <button type="button" className="quiet" onClick={() => edit().catch(showError)}>
              Edit
            </button>
          )}
          <button type="button" className="quiet" onClick={() => discard().catch(showError)}>
            Discard
          </button>
        </div>
      )}
    </li>
  );
}

function failureOf({ state, reason }: UnsentMessage) {
  if (state === "pending" || state === "stored") return null;
  return `${state === "unknown" ? "Perhaps not sent" : "Not sent"}: ${reason || state}`;
}
