-- The chat's own tables. The bridge's inbox and outbox are in the schema roamcast.
CREATE SCHEMA IF NOT EXISTS chat;

CREATE TABLE IF NOT EXISTS chat.accounts (
    id text PRIMARY KEY DEFAULT gen_random_uuid(),
    name text NOT NULL,
    folded_name text NOT NULL UNIQUE,  -- so that "ada" cannot pose as "Ada"
    salt bytea NOT NULL,
    password_hash bytea NOT NULL,
    debt interval NOT NULL DEFAULT '0',  -- the rate limit; see chat.py
    debt_at timestamptz NOT NULL DEFAULT now()
);

-- Recent password guesses and sign-ups; see attempts.py.
CREATE TABLE IF NOT EXISTS chat.attempts (
    kind text,
    subject bytea,  -- a hash, because people type passwords into the field for the name
    forgotten_at timestamptz NOT NULL,
    PRIMARY KEY (kind, subject)
);
CREATE INDEX IF NOT EXISTS attempts_forgotten_at ON chat.attempts (forgotten_at);

-- Each sign-in is a device, with a host of its own. The row outlasts the sign-out, because lines that the device has
-- sent before can still be waiting for a worker. A sign-in that finds its user's unsent lines on the device takes
-- over their host, which stays in the earlier row.
CREATE TABLE IF NOT EXISTS chat.devices (
    id text PRIMARY KEY,
    host text NOT NULL UNIQUE,
    account text REFERENCES chat.accounts ON DELETE SET NULL,
    token_hash bytea UNIQUE,  -- NULL once the device is signed out
    is_reachable boolean NOT NULL DEFAULT false,
    seen_at timestamptz NOT NULL DEFAULT now(),
    due text CHECK (due IN ('revoke', 'erase'))  -- what the janitor has yet to do with the host
);
ALTER TABLE chat.devices ADD COLUMN IF NOT EXISTS reason text;  -- why it was signed out, in words for its user
-- When to try again to reach a device whose messages have failed; see hosts.py.
ALTER TABLE chat.devices ADD COLUMN IF NOT EXISTS retry_at timestamptz;
CREATE INDEX IF NOT EXISTS devices_retry_at ON chat.devices (retry_at) WHERE retry_at IS NOT NULL;
CREATE INDEX IF NOT EXISTS devices_account ON chat.devices (account);
CREATE INDEX IF NOT EXISTS devices_due ON chat.devices (due) WHERE due IS NOT NULL;

-- The outbox rows that have failed. The trigger runs in the bridge's transaction, so the janitor misses none.
CREATE TABLE IF NOT EXISTS chat.failures (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    host text NOT NULL,
    sent_at timestamptz NOT NULL,
    is_temporary boolean NOT NULL,  -- false if the host has left or expired
    UNIQUE (host, id)
);

CREATE OR REPLACE FUNCTION chat.note_failure() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO chat.failures (host, sent_at, is_temporary) VALUES (
        NEW.recipient, NEW.created_at, NEW.state <> 'refused' OR coalesce(NEW.reason, '') ~ 'over quota|queue is full');
    RETURN NULL;
END $$;
REVOKE ALL ON FUNCTION chat.note_failure() FROM PUBLIC;

-- Replacing the trigger would lock the outbox at every start.
DO $$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'report_to_chat') THEN
        CREATE TRIGGER report_to_chat AFTER UPDATE OF state ON roamcast.outbox FOR EACH ROW
        WHEN (NEW.state <> OLD.state AND NEW.state IN ('refused', 'lost', 'unknown') AND NEW.recipient IS NOT NULL)
        EXECUTE FUNCTION chat.note_failure();
    END IF;
END $$;

CREATE TABLE IF NOT EXISTS chat.rooms (name text PRIMARY KEY);

-- The rooms whose members have yet to hear that an author's account was deleted.
CREATE TABLE IF NOT EXISTS chat.deleted_authors (room text REFERENCES chat.rooms, author text, PRIMARY KEY (room, author));

CREATE TABLE IF NOT EXISTS chat.members (
    room text REFERENCES chat.rooms,
    account text REFERENCES chat.accounts ON DELETE CASCADE,
    PRIMARY KEY (room, account)
);
CREATE INDEX IF NOT EXISTS members_account ON chat.members (account);

-- A room's first line has no author, and marks its start.
CREATE TABLE IF NOT EXISTS chat.lines (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    room text NOT NULL REFERENCES chat.rooms,
    author text REFERENCES chat.accounts ON DELETE CASCADE,
    text text NOT NULL DEFAULT '',
    request text,  -- the key of the message that brought it
    time timestamptz NOT NULL DEFAULT now()
);
-- Whether the line has reached a device of a member other than its author.
ALTER TABLE chat.lines ADD COLUMN IF NOT EXISTS is_delivered boolean NOT NULL DEFAULT false;
CREATE INDEX IF NOT EXISTS lines_room ON chat.lines (room, id);
CREATE INDEX IF NOT EXISTS lines_author ON chat.lines (author);
