/** The agent's limits and timers. Inside the core, all times are microseconds. */

export const MS = 1000;
export const SECOND = 1_000_000;
export const NEVER = Number.POSITIVE_INFINITY;

export interface Settings {
  /** Messages that may wait for a station. */
  outboxEntries: number;
  /** Bytes of bodies that may wait for a station. */
  outboxBytes: number;
  /** The newest idempotency keys that are remembered. Those of pending messages always are. */
  idempotencyKeys: number;
  /** Live messages that may wait to be read. Beyond this, the oldest are dropped. */
  liveInHand: number;
  liveInHandBytes: number;
  /** Whether a new state may replace the one with which the host has attached before. */
  mayTakeOver: boolean;
}

export const DEFAULT_SETTINGS: Settings = {
  outboxEntries: 1000,
  outboxBytes: 8 << 20,
  idempotencyKeys: 10_000,
  liveInHand: 1000,
  liveInHandBytes: 2 << 20,
  mayTakeOver: true,
};

/** The time for a handshake before the next station is tried too, and again for the answer to HELLO. */
export const ATTACH_TIMEOUT = 2 * SECOND;
/** The most time that earlier timeouts add to later ones. */
export const BACKOFF_MAX = 120 * SECOND;
/** An ACK is due after this many acknowledged bytes, or after a quarter of the window if that is less. */
export const ACK_BYTES = 256 << 10;
/** A station may exceed its window by this factor, because a frame holds all messages of one tick. */
export const WINDOW_EXCESS = 64;
/** The approximate wire bytes of a frame, and of an item, without names and body. */
export const FRAME_OVERHEAD = 48;
export const ITEM_OVERHEAD = 16;
/** Two clocks drift apart by at most one part in this many. */
export const DRIFT = 10_000;
