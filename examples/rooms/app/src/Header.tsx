import type { ReactNode } from "react";
import type { Client, ClientStatus } from "roamcast/browser";
import { useStatus } from "roamcast/react";

interface Props {
  client: Client;
  title: string;
  start: ReactNode;
  end: ReactNode;
}

/** A screen's title, with the state of the connection. */
export function Header({ client, title, start, end }: Props) {
  const status = useStatus(client);
  const needsAttention = status.problemCode !== null && status.problemCode !== "link";
  return (
    <>
      <header>
        {start}
        <div>
          <h1 dir="auto">{title}</h1>
          <p role="status" className={status.state === "open" ? "online" : "offline"}>
            {describe(status)}
          </p>
        </div>
        {end}
      </header>
      {needsAttention && <p className="notice">{status.problem}</p>}
    </>
  );
}

function describe({ state, catchingUp, problem, outbox }: ClientStatus) {
  const link = state === "open" ? (catchingUp ? "Catching up…" : "Online") : problem ? "Offline" : "Connecting…";
  return outbox ? `${link} · ${outbox} waiting` : link;
}
