import type { ReactNode } from "react";
import type { Client, ClientStatus } from "roamcast/browser";
import { useAuth, useStatus } from "roamcast/react";
import { auth } from "./auth";
import { SignInAgain } from "./SignInAgain";

interface Props {
  client: Client;
  title: string;
  start: ReactNode;
  end: ReactNode;
}

/** A screen's title, with the state of the connection. */
export function Header({ client, title, start, end }: Props) {
  const status = useStatus(client);
  const { login, signInRequired } = useAuth(auth);
  const needsAttention = !signInRequired && status.problemCode !== null && status.problemCode !== "link";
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
      {login && signInRequired && <SignInAgain name={login.name} />}
      {needsAttention && <p className="notice">{status.problem}</p>}
    </>
  );
}

function describe({ state, catchingUp, problem, outbox }: ClientStatus) {
  const link = state === "open" ? (catchingUp ? "Catching up…" : "Online") : problem ? "Offline" : "Connecting…";
  return outbox ? `${link} · ${outbox} waiting` : link;
}
