/** The web server around `enrol`. Its session is a cookie. It ends with its standard input. */

import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { enrol } from "./enrol";

const server = createServer(async (request, response) => {
  const { url = "", method, headers } = request;
  if (url === "/enrol") {
    const init = { method, headers: { "Content-Type": headers["content-type"] ?? "" }, body: await text(request) };
    const answer = await enrol(new Request("http://localhost/enrol", init), /user=(\w+)/.exec(headers.cookie ?? "")?.[1]);
    response.writeHead(answer.status).end(await answer.text());
  } else if (url === "/page.js" || url === "/worker.js") {
    response.writeHead(200, { "Content-Type": "text/javascript" }).end(await readFile(`built${url}`));
  } else {
    const body = url === "/elsewhere" ? "" : '<main></main><aside></aside><script src="/page.js"></script>';
    response.writeHead(200, { "Content-Type": "text/html; charset=utf-8" }).end(`<!doctype html>${body}`);
  }
});
server.listen(0, "127.0.0.1", () => console.log((server.address() as AddressInfo).port));
process.stdin.on("end", () => process.exit()).resume();
