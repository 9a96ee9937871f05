/** Seeded inputs. ROAMCAST_SEED selects others. */

import { concat } from "../src/wire/bytes.js";

export class Random {
  constructor(private state = (Number(process.env.ROAMCAST_SEED) || 0) + 1) {}

  below(limit: number): number {
    this.state = (Math.imul(this.state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.state / 2 ** 32) * limit);
  }

  bytes(size: number): Uint8Array {
    return Uint8Array.from({ length: size }, () => this.below(256));
  }

  /** Flip a bit; or replace, insert, drop or repeat a few bytes; or cut the end off. */
  mutate(data: Uint8Array): Uint8Array {
    const at = this.below(data.length);
    const [head, tail, size] = [data.subarray(0, at), data.subarray(at), 1 + this.below(8)];
    const choices = [
      [head, Uint8Array.of((tail[0] ?? 0) ^ (1 << this.below(8))), tail.subarray(1)],
      [head, this.bytes(size), tail.subarray(size)],
      [head, this.bytes(size), tail],
      [head, tail.subarray(size)],
      [head, tail.subarray(0, size), tail],
      [head],
    ];
    return concat(choices[this.below(choices.length)] ?? []);
  }

  split(data: Uint8Array): Uint8Array[] {
    const chunks = [];
    for (let at = 0, size = 0; at < data.length; at += size) {
      size = this.below(100);
      chunks.push(data.slice(at, at + size));
    }
    return chunks;
  }
}
