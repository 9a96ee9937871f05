-- Revision 1 of the bridge's tables, a stored format: a change needs a further file. See docs/reference/bridge.md.
-- functions.sql explains the indexes on "id + 0".

CREATE TABLE roamcast.bridge (
    version integer NOT NULL,
    group_name text NOT NULL,
    host text NOT NULL,
    subscribed text[] NOT NULL DEFAULT '{}',
    has_attached boolean NOT NULL DEFAULT false
);
CREATE UNIQUE INDEX bridge_has_one_row ON roamcast.bridge ((true));

-- The agent's state: its records, in the order of n.
CREATE TABLE roamcast.state (n bigint PRIMARY KEY, data bytea NOT NULL)
    WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = false,
          toast.vacuum_truncate = false);
ALTER TABLE roamcast.state ALTER data SET STORAGE EXTERNAL;

CREATE TABLE roamcast.inbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    key text COLLATE "C" UNIQUE,
    kind text NOT NULL,
    sender text COLLATE "C" NOT NULL,
    direct boolean NOT NULL DEFAULT false,
    topic text,
    retained boolean NOT NULL DEFAULT false,
    stamp bigint,
    headers jsonb NOT NULL DEFAULT '{}',
    raw_headers bytea,
    in_reply_to text COLLATE "C",
    body bytea NOT NULL,
    time timestamptz,
    expires_at timestamptz,
    received_at timestamptz NOT NULL DEFAULT now(),
    state text NOT NULL DEFAULT 'waiting',
    done_at timestamptz,
    attempts integer NOT NULL DEFAULT 0,
    error text
) WITH (autovacuum_vacuum_scale_factor = 0.02, vacuum_truncate = false);
CREATE INDEX inbox_waiting ON roamcast.inbox (sender, (id + 0)) WHERE state = 'waiting';
CREATE INDEX inbox_finished ON roamcast.inbox (done_at) WHERE state IN ('done', 'expired');
CREATE INDEX inbox_failed ON roamcast.inbox (done_at) WHERE state = 'failed';

-- Every sender with waiting rows has a head at or before the first of them. `claim` walks the heads and not the inbox,
-- so a blocked sender costs it one step, however many rows wait.
--
-- A worker holds a sender by a NO KEY UPDATE lock on its first head, and then replaces all its heads. The bridge never
-- waits for a worker. When it adds rows, it pins a head of their sender with a KEY SHARE lock, so that a worker who
-- replaces that head waits for the rows and sees them. If it can pin none, it adds a further head.
CREATE TABLE roamcast.heads (id bigint PRIMARY KEY, sender text COLLATE "C" NOT NULL, retry_at timestamptz)
    WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = false);
CREATE INDEX heads_sender ON roamcast.heads (sender);
CREATE INDEX heads_ready ON roamcast.heads ((id + 0)) WHERE retry_at IS NULL;
CREATE INDEX heads_delayed ON roamcast.heads (retry_at) WHERE retry_at IS NOT NULL;

CREATE TABLE roamcast.outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    recipient text,
    topic text,
    body bytea NOT NULL DEFAULT '',
    headers jsonb,
    in_reply_to text COLLATE "C",
    retain boolean NOT NULL DEFAULT false,
    ttl interval,
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    state text NOT NULL DEFAULT 'new',
    key text COLLATE "C",
    reason text,
    done_at timestamptz
) WITH (autovacuum_vacuum_scale_factor = 0.02, vacuum_truncate = false);
CREATE INDEX outbox_new ON roamcast.outbox ((id + 0)) WHERE state = 'new';
CREATE INDEX outbox_pending ON roamcast.outbox ((id + 0)) WHERE state = 'pending';
CREATE INDEX outbox_key ON roamcast.outbox (key) WHERE key IS NOT NULL;
CREATE INDEX outbox_finished ON roamcast.outbox (done_at) WHERE done_at IS NOT NULL;
