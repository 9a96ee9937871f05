export type ErrorCode =
  | "outbox-full"
  | "message-too-large"
  | "bad-addressee"
  | "bad-headers"
  | "bad-credential"
  | "unknown-station"
  | "state"
  | "state-in-use"
  | "state-write"
  | "closed"
  | "ended"
  | "signed-out"
  | "enrolment"
  | "sign-in"
  | "platform";

/** An error of the agent. An argument of the wrong type or range causes a TypeError or a RangeError instead. */
export class RoamcastError extends Error {
  override name = "RoamcastError";

  constructor(
    readonly code: ErrorCode,
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}

export type EndReason = "left" | "replaced" | "revoked" | "gone" | "version" | "name" | "taken";

/** The host's membership has ended. After `replaced`, `Agent.rejoin` continues it. */
export class AgentEnded extends RoamcastError {
  override name = "AgentEnded";

  constructor(
    readonly reason: EndReason,
    text: string,
  ) {
    super("ended", reason === "replaced" ? `${text}; call rejoin() to continue in its place` : text);
  }
}

/**
 * The backend or the identity provider refuses to renew the login, so the user must sign in again.
 *
 * Throw it from the callback `renew` or `enrol`. A `Response` with the status 401 or 403 has the same effect.
 */
export class SignInRequired extends RoamcastError {
  override name = "SignInRequired";

  constructor(message = "the user's session has ended", options?: { cause?: unknown }) {
    super("sign-in", message, options);
  }
}

/** Bytes that do not follow their format. The connection or the state that they came from cannot be used. */
export class DecodeError extends Error {}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
