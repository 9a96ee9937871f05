"""Faults that tests plant in a copy of the TypeScript agent. Each replaces one expression."""

from tests.support.bundles import Edit

FAULTS = {
    "undelivered-is-given": Edit("core/resume-token.ts", "undelivered >= 0", "false"),
    "no-skipped": Edit("core/resume-token.ts", "[...skipped]", "[]"),
    "no-past": Edit("core/resume-token.ts", "raised(this.past, vector)", "this.acked"),
    "acked-unreported": Edit("core/session.ts", "inbox.token.report()", "(inbox.token.report(), [])"),
    "token-valid-early": Edit(
        "core/inbox.ts",
        "replay.lateEntries.length || (oldest && oldest.delivery <= this.deliveriesBeforeSession)",
        "false",
    ),
    "no-acked-sub": Edit("core/inbox.ts", "item.number === this.token.ackedSub", "false"),
    "no-orphans": Edit("core/repeats.ts", "this.orphans.has(fingerprint)", "false"),
    "no-timestamps": Edit("core/uplink.ts", "this.timestamps.next(context.now)", "0"),
    "no-proof": Edit("core/attachment.ts", "identity.proof", "new Uint8Array()"),
    "no-prev-check": Edit("core/session.ts", "frame.prev !== inbox.cursor.received", "false"),
    "no-sent-check": Edit("core/session.ts", "frame.sent > inbox.cursor.received", "false"),
    "no-timeout": Edit("core/liveness.ts", "Math.max(answerBy + this.slack, this.waitUntil)", "NEVER"),
    "no-pings": Edit("core/liveness.ts", "if (this.awaitsPong) return NEVER", "if (true) return NEVER"),
    "delivers-expired": Edit("core/clocks.ts", "expires > 0 && expires <= this.at(now)", "false"),
    "no-resend-after-wait": Edit("core/uplink.ts", "this.sendAll()", "0"),
    "data-cursor-at": Edit("core/uplink.ts", "this.cursors.get(number) ?? this.welcome.at", "this.welcome.at"),
    "no-station-list": Edit("core/roaming.ts", "this.reported = stations", "0"),
    "no-lost-receipt": Edit("core/outcomes.ts", 'this.fail(number, { state: "lost" })', "0"),
    "notices-unsaved": Edit("core/notices.ts", "stored ?? []", "[]"),
    "no-hold": Edit("core/attachment.ts", "HOLD + this.host.context.randomUpTo(HOLD)", "0"),
    "no-presence-order": Edit("core/presence-order.ts", "order < newest", "false"),
    "any-nonce": Edit("wire/curve.ts", "bigEndian(++this.received, 8)", "data.subarray(0, 8)"),
    "no-replay-check": Edit("core/inbox.ts", "this.replay.recall(item.slot, item.n)", "undefined"),
    "no-gap": Edit("core/inbox.ts", 'this.notices.add("discontinuity")', "0"),
    "no-sync": Edit("platform/file-store.ts", "this.file.datasync()", "0"),
    "no-snapshot-sync": Edit("platform/file-store.ts", "file.sync()", "0"),
    "no-folder-sync": Edit("platform/file-store.ts", 'process.platform !== "win32"', "false"),
    "no-sqlite-sync": Edit("platform/sqlite-store.ts", '"synchronous = EXTRA", ', ""),
    "no-indexeddb-sync": Edit("platform/indexeddb-store.ts", 'durability: "strict"', 'durability: "default"'),
}
