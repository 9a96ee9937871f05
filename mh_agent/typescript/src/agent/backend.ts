/** Fetch a credential through a callback of the application. */

import { SignInRequired } from "../errors.js";
import { CALLBACK_TIMEOUT, within } from "./time-limits.js";
import type { Timers } from "./timers.js";
import { abortable } from "./waiting.js";

const REFUSAL_CHARS_MAX = 200;

/** A credential's text, or a `Response` with it. The status 401 or 403 means that the user must sign in again. */
export type CredentialAnswer = string | { ok: boolean; status: number; text(): Promise<string> };

/** `signal` aborts when the answer is no longer awaited. */
export type CredentialSource = (context: { signal: AbortSignal }) => CredentialAnswer | Promise<CredentialAnswer>;

/** Return the credential's text. Throws SignInRequired after a refusal, and another error after any other failure. */
export async function askBackend(source: CredentialSource, timers: Timers, stop: AbortSignal): Promise<string> {
  const ask = async (signal: AbortSignal) => textOf(await source({ signal }));
  const text = await within(timers, CALLBACK_TIMEOUT, (signal) => abortable(ask(signal), signal), stop);
  if (text === undefined) throw new Error(`the backend did not answer within ${CALLBACK_TIMEOUT} s`);
  return text;
}

export async function textOf(answer: CredentialAnswer): Promise<string> {
  if (typeof answer === "string") return answer;
  if (typeof answer?.text !== "function")
    throw new Error("the callback must return the credential's text, or a Response");
  const text = await answer.text();
  if (answer.ok) return text;
  const message = `the backend answered ${answer.status}: ${text.slice(0, REFUSAL_CHARS_MAX)}`;
  throw answer.status === 401 || answer.status === 403 ? new SignInRequired(message) : new Error(message);
}
