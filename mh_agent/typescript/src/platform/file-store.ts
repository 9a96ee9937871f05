/**
 * The state in a file: MAGIC, a snapshot, and one synced block for each later commit.
 *
 * A block is its length, a checksum of the length, a checksum of the payload, and the payload: a CBOR array of pairs
 * of name and value. Only the last block can be incomplete. It was never reported as durable, so it is discarded.
 *
 * Once a block is synced, an empty one is written after it, which the next commit overwrites. Damage to the last
 * commit is thereby told from an incomplete write.
 *
 * Only a commit's sync goes to the thread pool. Its other steps use the kernel's caches, and cost less than a hand-over.
 */

import { statSync, writeSync } from "node:fs";
import { type FileHandle, open, readFile, realpath, rename } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { Store } from "../agent/platform.js";
import { type Changes, damaged, type Records } from "../core/state.js";
import { RoamcastError } from "../errors.js";
import { bigEndian, concat, crc32, equal, latin1, readBigEndian } from "../wire/bytes.js";
import { decode, encode } from "../wire/cbor.js";
import { hasCode, lockFile, type Unlock } from "./file-lock.js";

const MAGIC = latin1("roamcast-ts-state 1\n");
const HEADER_BYTES = 12;
/** The file is rewritten when it exceeds twice its last snapshot by this much. */
const SLACK_BYTES = 1 << 20;
const SEAL = blockOf(new Map());

export class FileStore implements Store {
  private records: Records = new Map();
  private file: FileHandle | null = null;
  private inode = 0n;
  private size = 0;
  private snapshotSize = 0;

  static async open(given: string): Promise<FileStore> {
    // All names of one file must share one lock.
    const path = await realpath(given).catch(async () => join(await realpath(dirname(given)), basename(given)));
    return new FileStore(path, await lockFile(path));
  }

  private constructor(
    private readonly path: string,
    private readonly unlock: Unlock,
  ) {}

  async load(): Promise<Records> {
    const bytes = await readFile(this.path).catch((error) => (hasCode(error, "ENOENT") ? null : Promise.reject(error)));
    if (bytes?.length) {
      this.records = recordsIn(bytes);
      await this.rewrite(); // a killed process may have written a block that it never synced
    }
    return new Map(this.records);
  }

  async commit(changes: Changes): Promise<void> {
    apply(this.records, changes);
    if (!this.file || this.size > 2 * this.snapshotSize + SLACK_BYTES) return this.rewrite();
    const block = blockOf(changes);
    try {
      writeAt(this.file, block, this.size);
      await this.file.datasync();
      this.checkInPlace();
    } catch (error) {
      await this.file.truncate(this.size).catch(() => {}); // so that the next run does not send what has failed here
      throw error;
    }
    this.size += block.length;
    try {
      writeAt(this.file, SEAL, this.size);
    } catch {
      // The commit is durable without it.
    }
  }

  async close(): Promise<void> {
    try {
      await this.file?.close();
    } finally {
      await this.unlock();
    }
  }

  private async rewrite(): Promise<void> {
    const snapshot = concat([MAGIC, blockOf(this.records)]);
    const temporary = `${this.path}.new`;
    this.checkInPlace();
    await synced(temporary, "w", (file) => file.writeFile(snapshot));
    this.checkInPlace(); // the sync may have taken long
    await this.file?.close();
    this.file = null;
    await rename(temporary, this.path);
    if (process.platform !== "win32") await synced(dirname(this.path), "r", async () => {});
    this.file = await open(this.path, "r+");
    this.size = this.snapshotSize = snapshot.length;
    this.inode = (await this.file.stat({ bigint: true })).ino;
  }

  /** Writes to a deleted file succeed and are lost, and its name may belong to another agent's state by now. */
  private checkInPlace(): void {
    if (!this.file) return;
    const named = statSync(this.path, { bigint: true, throwIfNoEntry: false });
    if (named?.ino !== this.inode) throw new Error(`${this.path} was deleted or moved while in use`);
  }
}

function writeAt(file: FileHandle, bytes: Uint8Array, position: number): void {
  for (let at = 0; at < bytes.length;) at += writeSync(file.fd, bytes, at, bytes.length - at, position + at);
}

async function synced(path: string, flags: string, work: (file: FileHandle) => Promise<void>): Promise<void> {
  const file = await open(path, flags, 0o600);
  try {
    await work(file);
    await file.sync();
  } finally {
    await file.close();
  }
}

function apply(records: Records, changes: Iterable<[string, Uint8Array | null]>): void {
  for (const [name, value] of changes) {
    if (value) records.set(name, value);
    else records.delete(name);
  }
}

function blockOf(changes: Changes): Uint8Array {
  const payload = encode([...changes]);
  const length = bigEndian(payload.length, 4);
  return concat([length, bigEndian(crc32(length), 4), bigEndian(crc32(payload), 4), payload]);
}

/** Return the end of the block at `at`, or 0 if its header is invalid, and its payload if that is intact. */
function blockAt(bytes: Uint8Array, at: number): { end: number; payload: Uint8Array | null } {
  const word = (index: number) => bytes.subarray(at + 4 * index, at + 4 * index + 4);
  if (at + HEADER_BYTES > bytes.length || crc32(word(0)) !== readBigEndian(word(1))) return { end: 0, payload: null };
  const end = at + HEADER_BYTES + readBigEndian(word(0));
  const payload = bytes.subarray(at + HEADER_BYTES, end);
  return { end, payload: end <= bytes.length && crc32(payload) === readBigEndian(word(2)) ? payload : null };
}

function recordsIn(bytes: Uint8Array): Records {
  if (!equal(bytes.subarray(0, MAGIC.length), MAGIC)) {
    throw new RoamcastError(
      "state",
      "the file is not a state of this agent, or is from a later release; use another path, or upgrade",
    );
  }
  const records: Records = new Map();
  for (let at = MAGIC.length; ;) {
    const { end, payload } = blockAt(bytes, at);
    if (!payload) {
      let isLast = at > MAGIC.length;
      for (let later = end || at + 1; isLast && later < bytes.length; later++) isLast = !blockAt(bytes, later).payload;
      if (!isLast) throw damaged(`the block at byte ${at} is invalid`);
      return records;
    }
    apply(records, decode(payload) as [string, Uint8Array | null][]);
    at = end;
  }
}
