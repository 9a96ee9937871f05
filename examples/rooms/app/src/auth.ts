import { createAuth } from "roamcast/browser";
import { post } from "./api";
import { erase } from "./store";

/** What the login service returns for a sign-in. */
export interface Login {
  id: string;
  user: string;
  name: string;
  token: string;
}

export const auth = createAuth<Login>({
  enrol: ({ publicKey, signal }, { token }) => post("enrol", { public_key: publicKey }, { token, signal }),
  erase: (login) => erase(login.id),
  revoke: (id, { signal }) => post("sign-out", { id }, { signal }),
});
