-- The store of a station, format 10: a `DurableState` (middleware/model/writes.py), station mail, and the tail of the
-- delivery log. A change to a table needs a new SCHEMA_VERSION and a step in migration.py.
--
-- Times are UTC microseconds. Unsigned 64-bit numbers (incarnation, generation) are stored as signed integers with the
-- same bits. Blobs are little-endian: a vector has 8 bytes per slot; a `stamp` (vector timestamp) has a 4-byte slot and
-- an 8-byte value per entry. The key of message (slot, n) is slot << 40 | n. An `item` is an encoded payload.
-- A `checksum` covers all other columns of its row (checksums.py). Of an `item` it covers the length and the
-- `item_checksum`, which is the CRC-32 of the payload. A pack of c messages has c - 1 above the low 8 bits of its `kind`,
-- and in `spool_item` above the low 32 bits of its `item_checksum`.

CREATE TABLE self (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    station_id TEXT NOT NULL,
    slot INTEGER NOT NULL,
    generation INTEGER NOT NULL,
    starts INTEGER NOT NULL,
    last_position INTEGER NOT NULL,
    hlc INTEGER NOT NULL,
    alive INTEGER NOT NULL,             -- local time at which the configuration was last known to be up to date
    clock_lag INTEGER NOT NULL DEFAULT 0,  -- microseconds behind the fastest peer's clock
    incomplete TEXT NOT NULL DEFAULT '',   -- ids of the stations whose configuration has partly arrived, with spaces
    highest_forgotten INTEGER NOT NULL DEFAULT 0,  -- among the host numbers that this station has assigned
    schema_checksum INTEGER NOT NULL DEFAULT 0,    -- of these definitions, as SQLite has stored them (schema.py)
    checksum INTEGER NOT NULL DEFAULT 0
);

-- The number of rows in other tables (table.py).
CREATE TABLE row_count (
    name TEXT PRIMARY KEY,
    count INTEGER NOT NULL
) WITHOUT ROWID;

-- The keys of `backlog`, of its indexes and of `spool_item`, as bitmaps (inventory.py).
CREATE TABLE inventory (
    kind INTEGER NOT NULL,
    owner INTEGER NOT NULL,
    block INTEGER NOT NULL,
    bits INTEGER NOT NULL,              -- bit i stands for the key 63 * block + i
    PRIMARY KEY (kind, owner, block)
) WITHOUT ROWID;

-- Per origin, the highest message number stored, delivered, removed from the log, and delivered at every station.
-- The counters outlive the messages.
CREATE TABLE stream (
    slot INTEGER PRIMARY KEY,
    stored INTEGER NOT NULL,
    delivered INTEGER NOT NULL,
    floor INTEGER NOT NULL,
    settled INTEGER NOT NULL DEFAULT 0,
    checksum INTEGER NOT NULL DEFAULT 0
);

-- The runs of this station and of its peers (middleware/model/timeline.py). They are kept for ever.
CREATE TABLE run (
    serial INTEGER PRIMARY KEY,         -- from 0, in the order in which they became known
    slot INTEGER NOT NULL,
    id INTEGER NOT NULL,
    last_number INTEGER NOT NULL,       -- of that station's stream, before the run
    last_position INTEGER NOT NULL,     -- of this station's log, before a run of its own; otherwise 0
    checksum INTEGER NOT NULL
);

-- The message log.
CREATE TABLE message (
    id INTEGER PRIMARY KEY,
    position INTEGER UNIQUE,            -- NULL: waits for its causal predecessors
    hlc INTEGER NOT NULL,
    kind INTEGER NOT NULL,
    host INTEGER NOT NULL,
    incarnation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    taken_epoch INTEGER NOT NULL,
    taken_position INTEGER NOT NULL,
    addressee INTEGER NOT NULL,
    stamp BLOB NOT NULL,
    item_checksum INTEGER NOT NULL,     -- negative: header-only entry with an empty `item`; the negated payload size
    item BLOB NOT NULL,
    timestamp INTEGER NOT NULL DEFAULT 0,
    expires INTEGER NOT NULL DEFAULT 0,
    checksum INTEGER NOT NULL DEFAULT 0
);

-- Delivered entries that have left the log and are still needed (`BacklogEntry` in middleware/model/backlog.py).
-- The columns from `id` on are as in `message`.
CREATE TABLE backlog (
    position INTEGER PRIMARY KEY,
    audience INTEGER NOT NULL,
    cut BLOB NOT NULL,
    queue_rank INTEGER NOT NULL,
    queue_offset INTEGER NOT NULL,
    family_rank INTEGER NOT NULL,
    family_offset INTEGER NOT NULL,
    id INTEGER NOT NULL,
    hlc INTEGER NOT NULL,
    kind INTEGER NOT NULL,
    host INTEGER NOT NULL,
    incarnation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    taken_epoch INTEGER NOT NULL,
    taken_position INTEGER NOT NULL,
    addressee INTEGER NOT NULL,
    stamp BLOB NOT NULL,
    timestamp INTEGER NOT NULL,
    item_checksum INTEGER NOT NULL,
    item BLOB NOT NULL,
    expires INTEGER NOT NULL DEFAULT 0,
    checksum INTEGER,                   -- NULL: archived before format 9, and therefore not in the inventory
    excerpt_checksum INTEGER            -- the same for the columns that a host's stream reads (tables.py)
);
CREATE UNIQUE INDEX backlog_by_id ON backlog (id);
CREATE INDEX backlog_by_audience ON backlog (audience);  -- each index entry ends with the position
-- The entries of each topic family (`HOST_BITS` and `FAMILIES_FROM` in middleware/model/rows.py).
CREATE INDEX backlog_by_family ON backlog (audience >> 42) WHERE audience >= 4398046511104;

-- The replicated state of each host (`HostState` in middleware/model/host_state.py).
CREATE TABLE host_state (
    number INTEGER PRIMARY KEY,
    checksum INTEGER NOT NULL,
    content BLOB NOT NULL               -- JSON, encoded by `pack_state`
);

-- Log entries that repeat a message which its sender had sent through another station (`Duplicate`).
CREATE TABLE duplicate (
    id INTEGER PRIMARY KEY,
    position INTEGER NOT NULL,
    host INTEGER NOT NULL,
    incarnation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    audience INTEGER NOT NULL,
    checksum INTEGER NOT NULL
);

-- Custody records. The columns are the fields of `RecordImage` (middleware/model/writes.py).
CREATE TABLE record (
    host INTEGER NOT NULL,
    incarnation INTEGER NOT NULL,
    arr INTEGER NOT NULL,               -- the arrival epoch
    last_epoch INTEGER NOT NULL,
    session_epoch INTEGER NOT NULL,
    highest_epoch INTEGER NOT NULL,
    base BLOB NOT NULL,
    base_cursor INTEGER NOT NULL,
    sent INTEGER NOT NULL,
    past BLOB NOT NULL,
    moved_slot INTEGER,
    moved_epoch INTEGER,
    joining INTEGER NOT NULL,
    gap INTEGER NOT NULL,
    tokens INTEGER NOT NULL,
    ephemeral INTEGER NOT NULL,
    away_since INTEGER NOT NULL,
    shift INTEGER NOT NULL,
    legacy TEXT,                        -- JSON: [sole, expired, last number, [[name, hexadecimal bytes], ...]]
    checksum INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (host, incarnation, arr)
) WITHOUT ROWID;

-- Custody records that this station holds as the successor of a retiring one. Their spools are in `spool`.
CREATE TABLE held (
    origin INTEGER NOT NULL,            -- slot of the retiring station
    host INTEGER NOT NULL,
    incarnation INTEGER NOT NULL,
    arr INTEGER NOT NULL,
    last_epoch INTEGER NOT NULL,
    session_epoch INTEGER NOT NULL,
    highest_epoch INTEGER NOT NULL,
    base BLOB NOT NULL,
    base_cursor INTEGER NOT NULL,
    sent INTEGER NOT NULL,
    past BLOB NOT NULL,
    moved_slot INTEGER,
    moved_epoch INTEGER,
    joining INTEGER NOT NULL,
    gap INTEGER NOT NULL,
    tokens INTEGER NOT NULL,
    ephemeral INTEGER NOT NULL,
    away_since INTEGER NOT NULL,
    shift INTEGER NOT NULL,
    legacy TEXT,
    checksum INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (host, incarnation, arr)
) WITHOUT ROWID;

-- The replay list of each custody record: the messages that its host receives before those of the log and the backlog.
CREATE TABLE spool (
    host INTEGER NOT NULL,
    incarnation INTEGER NOT NULL,
    arr INTEGER NOT NULL,
    pos INTEGER NOT NULL,
    message INTEGER NOT NULL,
    topic INTEGER NOT NULL DEFAULT 0,   -- the topic through which the message is pending for the host
    sub INTEGER NOT NULL DEFAULT 0,     -- key of the message that subscribed the host to that topic
    checksum INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (host, incarnation, arr, pos)
) WITHOUT ROWID;

-- The retained message of each topic. Its payload is in `message`, and after garbage collection in `spool_item`.
CREATE TABLE last_value (
    topic INTEGER PRIMARY KEY,
    first INTEGER NOT NULL,             -- with `second` and `third`: the sort key among the topic's retained messages
    second INTEGER NOT NULL,
    third INTEGER NOT NULL,
    message INTEGER NOT NULL,
    position INTEGER NOT NULL,
    cleared INTEGER NOT NULL,
    checksum INTEGER NOT NULL
);

-- Payloads of spooled and retained messages, by message key.
CREATE TABLE spool_item (
    id INTEGER PRIMARY KEY,
    item_checksum INTEGER NOT NULL,
    item BLOB NOT NULL,
    checksum INTEGER NOT NULL DEFAULT 0
);

-- The current incarnation of each host (`HostEntry`).
CREATE TABLE host (
    number INTEGER PRIMARY KEY,
    incarnation INTEGER NOT NULL,
    stamp_order INTEGER NOT NULL,
    stamp_slot INTEGER NOT NULL,
    stamp_n INTEGER NOT NULL,
    gone INTEGER NOT NULL,
    replaced BLOB NOT NULL,             -- incarnations, 8 bytes each
    taken BLOB NOT NULL,                -- first and last of each range, 8 bytes each
    checksum INTEGER NOT NULL DEFAULT 0
);

-- The station's view of the group; without a row, the initial view applies.
CREATE TABLE group_view (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    content TEXT NOT NULL,              -- JSON, encoded by group.py
    checksum INTEGER NOT NULL
);

-- Subscriptions that the station in slot `source` has accepted, and whose permission has not been seen here.
-- The row (0, 0, 0) means that all stored subscriptions have yet to be compared with the permissions.
CREATE TABLE unexplained (
    host INTEGER NOT NULL,
    topic INTEGER NOT NULL,
    source INTEGER NOT NULL,
    checksum INTEGER NOT NULL,
    PRIMARY KEY (host, topic, source)
) WITHOUT ROWID;

-- The configuration entries of topics that were added between `join` and the first start. They are not replicated.
CREATE TABLE topic_draft (
    key TEXT PRIMARY KEY,
    value BLOB NOT NULL,
    checksum INTEGER NOT NULL
) WITHOUT ROWID;

-- Slots that are permanently reserved for a joining station.
CREATE TABLE reservation (
    slot INTEGER PRIMARY KEY,
    generation INTEGER NOT NULL,
    checksum INTEGER NOT NULL
);

CREATE TABLE invitation (
    key TEXT PRIMARY KEY,               -- CURVE public key of the one-time pair
    slot INTEGER NOT NULL,
    expires INTEGER NOT NULL,
    used_generation INTEGER,            -- NULL: not used yet
    used_key TEXT,
    checksum INTEGER NOT NULL
) WITHOUT ROWID;

-- The replicated configuration (middleware/model/config_records.py). A version is (time, count, node, boot). These
-- tables have no secondary index: each key is stored once, so a flipped bit cannot make two copies disagree.
CREATE TABLE lan_entry (
    key TEXT PRIMARY KEY,
    time INTEGER NOT NULL,
    count INTEGER NOT NULL,
    node TEXT NOT NULL,
    boot INTEGER NOT NULL,
    value BLOB,                         -- NULL: deleted
    after_time INTEGER,                 -- the version that the author replaced; NULL: none
    after_count INTEGER,
    after_node TEXT,
    after_boot INTEGER,
    signature BLOB NOT NULL,
    holders TEXT NOT NULL,              -- JSON: ids, ascending
    checksum INTEGER NOT NULL
) WITHOUT ROWID;

-- lost+found, in order of arrival.
CREATE TABLE lan_found (
    id INTEGER PRIMARY KEY,
    key TEXT NOT NULL,
    time INTEGER NOT NULL,
    count INTEGER NOT NULL,
    node TEXT NOT NULL,
    boot INTEGER NOT NULL,
    value BLOB,
    after_time INTEGER,
    after_count INTEGER,
    after_node TEXT,
    after_boot INTEGER,
    signature BLOB NOT NULL,
    holders TEXT NOT NULL,
    wall INTEGER NOT NULL,
    checksum INTEGER NOT NULL
);

CREATE TABLE lan_history (
    key TEXT NOT NULL,
    time INTEGER NOT NULL,
    count INTEGER NOT NULL,
    node TEXT NOT NULL,
    boot INTEGER NOT NULL,
    value BLOB,
    after_time INTEGER,
    after_count INTEGER,
    after_node TEXT,
    after_boot INTEGER,
    signature BLOB NOT NULL,
    holders TEXT NOT NULL,
    wall INTEGER NOT NULL,
    lost_time INTEGER,                  -- the concurrent version that won over this one; NULL: none
    lost_count INTEGER,
    lost_node TEXT,
    lost_boot INTEGER,
    checksum INTEGER NOT NULL,
    PRIMARY KEY (key, time, count, node, boot)
) WITHOUT ROWID;

-- Station mail (`MailImage` in middleware/model/mail_records.py). Here a `stamp` is a list of 8-byte numbers: the length
-- of the vector, its (slot, count) pairs, then (sender, receiver, number) for each s-record.
CREATE TABLE mail_count (
    slot INTEGER PRIMARY KEY,
    count INTEGER NOT NULL,
    checksum INTEGER NOT NULL
);

CREATE TABLE mail_record (
    sender INTEGER NOT NULL,
    receiver INTEGER NOT NULL,
    number INTEGER NOT NULL,
    checksum INTEGER NOT NULL,
    PRIMARY KEY (sender, receiver)
) WITHOUT ROWID;

CREATE TABLE mail_out (
    number INTEGER PRIMARY KEY,         -- one sequence for all outgoing mail
    addressee INTEGER NOT NULL,
    stamp BLOB NOT NULL,
    checksum INTEGER NOT NULL,
    content BLOB NOT NULL
);

CREATE TABLE mail_held (
    sender INTEGER NOT NULL,
    number INTEGER NOT NULL,
    stamp BLOB NOT NULL,
    checksum INTEGER NOT NULL,
    content BLOB NOT NULL,
    PRIMARY KEY (sender, number)
) WITHOUT ROWID;

CREATE TABLE mail_inbox (
    position INTEGER PRIMARY KEY,
    sender INTEGER NOT NULL,
    number INTEGER NOT NULL,
    checksum INTEGER NOT NULL,
    content BLOB NOT NULL
);

CREATE TABLE mail_ends (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    last INTEGER NOT NULL,              -- highest inbox position ever assigned
    taken INTEGER NOT NULL,
    checksum INTEGER NOT NULL
);

CREATE TABLE mail_acked (
    slot INTEGER PRIMARY KEY,
    number INTEGER NOT NULL,            -- highest outgoing number that the station in `slot` has acknowledged
    checksum INTEGER NOT NULL
);

CREATE TABLE mail_retired (
    slot INTEGER PRIMARY KEY,
    checksum INTEGER NOT NULL
);

-- Outgoing mail that was lost because its addressee left the group, until the application has been notified.
CREATE TABLE mail_lost (
    slot INTEGER PRIMARY KEY,
    numbers BLOB NOT NULL,              -- 8 bytes each
    checksum INTEGER NOT NULL
);

-- Delivery log events that may not be in a synced segment yet.
CREATE TABLE log_tail (
    id INTEGER PRIMARY KEY,
    events BLOB NOT NULL,               -- encoded by transport/segment/rows.py
    checksum INTEGER NOT NULL DEFAULT 0
);
