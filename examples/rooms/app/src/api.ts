/** Calls of the login service. */

const PATIENCE_MS = 15_000;

/** The request may or may not have taken effect. */
export class NoAnswer extends Error {}

/** Without a `signal`, the call fails after 15 s, because a dead link can leave a request open for minutes. */
export function post(path: string, fields: object, options: { token?: string; signal?: AbortSignal } = {}) {
  return fetch(`/api/${path}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${options.token ?? ""}` },
    body: JSON.stringify(fields),
    signal: options.signal ?? AbortSignal.timeout(PATIENCE_MS),
  });
}

/** Return the content of a response, or throw an error whose message is for the user. */
export async function contentOf<T>(request: Promise<Response>): Promise<T> {
  const response = await request.catch(failUnanswered);
  if (response.ok) return response.json().catch(failUnanswered);
  const content = await response.json().catch(() => null);
  throw new Error(typeof content?.detail === "string" ? content.detail : `The server has answered ${response.status}.`);
}

function failUnanswered(): never {
  throw new NoAnswer("The server has not answered. Check your connection, and try again.");
}
