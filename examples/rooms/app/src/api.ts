/** Calls of the login service. */

export function post(path: string, fields: object, options: { token?: string; signal?: AbortSignal } = {}) {
  return fetch(`/api/${path}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${options.token ?? ""}` },
    body: JSON.stringify(fields),
    signal: options.signal,
  });
}

/** Return the content of a response, or throw an error whose message is for the user. */
export async function contentOf<T>(request: Promise<Response>): Promise<T> {
  const response = await request.catch(() => {
    throw new Error("The server cannot be reached.");
  });
  const content = await response.json().catch(() => null);
  if (response.ok) return content;
  throw new Error(typeof content?.detail === "string" ? content.detail : `The server has answered ${response.status}.`);
}
