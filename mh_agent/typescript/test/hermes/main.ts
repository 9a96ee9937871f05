/** Replay the recorded handshake, and exchange a message with a scripted station. */

import "./globals.js";
import { type Message, openAgent } from "../../src/react-native.js";
import { concat, decodeText, encodeText, equal, latin1 } from "../../src/wire/bytes.js";
import { ANSWERS, RECEIVED, replay, SENT } from "../recording.js";
import { CREDENTIAL, mail, ScriptedPlatform, settle } from "../scripted.js";

declare function print(text: string): void;

async function main(): Promise<void> {
  if (!equal(encodeText("\0\ud800é\u{10000}"), latin1("\0\xef\xbf\xbd\xc3\xa9\xf0\x90\x80\x80")))
    throw new Error("a lone surrogate is not replaced");
  if (decodeText(latin1("-\xef\xbb\xbf\0\xed\xa0\xc3\xa9").subarray(1)) !== "\ufeff\0\ufffd\ufffdé")
    throw new Error("invalid UTF-8 is not replaced");
  const { sent, frames, error } = replay([RECEIVED]);
  if (error || !equal(concat([...sent, ...frames]), concat([...SENT, ...ANSWERS])))
    throw error ?? new Error("the handshake differs");
  const platform = new ScriptedPlatform();
  const agent = await openAgent(CREDENTIAL, platform);
  await settle();
  await platform.socket.welcome();
  await platform.socket.say(mail("hello"));
  for await (const event of agent) {
    const receipt = await agent.reply(event as Message, "雪", { headers: { lang: "ja" }, idempotencyKey: "😀" });
    await platform.socket.say([10, 1, 1, 1, 2]);
    await agent.close();
    if ((event as Message).text === "hello" && receipt.state === "stored") print("passed");
  }
}

main().catch((error) => print(`failed: ${error?.stack ?? error}`));
