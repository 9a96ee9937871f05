import { useAuth } from "roamcast/react";
import { auth } from "./auth";
import { Chat } from "./Chat";
import { SignIn } from "./SignIn";

export function App() {
  const { state, login, dataKey, client, problem } = useAuth(auth);
  if (state === "signed-in") return <Chat key={dataKey} login={{ ...login, dataKey }} client={client} />;
  if (state === "signed-out") return <SignIn />;
  return <p className="splash">{problem ?? (state === "signing-out" ? "Signing out…" : "")}</p>;
}
