const api = (path: string, fields: object) => fetch(`${process.env.ROAMCAST_API}/v1/${path}`, {
  method: "POST",
  headers: { Authorization: `Bearer ${process.env.ROAMCAST_TOKEN}`, "Content-Type": "application/json" },
  body: JSON.stringify(fields),
});

/** Answer POST /enrol. `user` is the id in the request's session: up to 43 letters, digits and hyphens. */
export async function enrol(request: Request, user: string | undefined): Promise<Response> {
  const isJson = request.headers.get("Content-Type") === "application/json"; // a form on another site cannot send that
  const asked: any = isJson ? await request.json().catch(() => null) : null;
  if (!user || asked?.user !== user) return new Response("sign in again", { status: 403 });
  if (!/^[0-9a-f]{16}$/.test(asked.device)) return new Response("invalid device", { status: 400 });

  const name = `web-${user}-${asked.device}`;
  let answer = await api("hosts", { name, public_key: asked.publicKey, groups: ["web"] });
  if (answer.status === 409) answer = await api(`hosts/${name}/rekey`, { public_key: asked.publicKey });
  if (!answer.ok) return new Response("the key was not enrolled", { status: answer.status });
  return new Response((await answer.json() as { credential: string }).credential);
}
