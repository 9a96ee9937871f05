// The stand-in for an app's login. Whoever first asks for a name gets it, with a token that proves this later.

export async function post(path, fields) {
  const response = await fetch(path, { method: "POST", body: JSON.stringify(fields) }).catch(() => {
    throw new Error("The example's server cannot be reached.");
  });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** Return the session that the page's address names, or else the latest one, or null. */
export function savedSession() {
  const name = new URLSearchParams(location.search).get("name") ?? localStorage.getItem("last");
  return JSON.parse(localStorage.getItem(`session ${name}`));
}

export async function beginSession(name) {
  const session = { name, ...(await post("join", { name })) };
  localStorage.setItem(`session ${name}`, JSON.stringify(session));
  localStorage.setItem("last", name);
  return session;
}

/** No page resumes the session from now on. It is among `endingSessions` until `erase` has succeeded. */
export async function endSession(session, erase) {
  const { name, user, token } = session;
  localStorage.setItem(`ending ${user}`, JSON.stringify(session));
  if (JSON.parse(localStorage.getItem(`session ${name}`))?.user === user) {
    localStorage.removeItem(`session ${name}`);
    if (localStorage.getItem("last") === name) localStorage.removeItem("last");
  }
  await erase();
  localStorage.removeItem(`ending ${user}`);
  await post("leave", { token }).catch(() => {}); // offline, the name stays taken
}

export function endingSessions() {
  return Object.entries(localStorage).flatMap(([key, value]) => (key.startsWith("ending ") ? [JSON.parse(value)] : []));
}

/** Each run of the example has a new group, in which earlier sessions are useless. */
export async function isOutdated({ group }) {
  const response = await fetch("group").catch(() => null);
  return Boolean(response?.ok) && (await response.text()) !== group;
}
