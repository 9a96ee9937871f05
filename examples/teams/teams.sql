-- Users, their devices, teams, and the current state of each team. docs/applications/teams.md explains this file.
-- Copy it, and run it once in the bridge's database, after `mss-station bridge --migrate`.
--
-- An outbox row follows all rows that were committed before its insertion, so the order in which transactions get a
-- lock is the order in which devices get their messages. Three rules build on that:
--
-- 1. Lock a team before you read or change its members or its state.
-- 2. Read them in a later statement. A statement that has waited for a lock still sees the other tables as they were.
-- 3. To change a user's teams or devices, lock the user first, and then the teams in the order of their ids.

CREATE SCHEMA teams;

CREATE TABLE teams.users (id text PRIMARY KEY);

-- The version counts the changes of the state, so that a device can recognise a repeat or a gap.
CREATE TABLE teams.teams (id text PRIMARY KEY, version bigint NOT NULL DEFAULT 0);

CREATE TABLE teams.members (
    team text REFERENCES teams.teams,
    user_id text REFERENCES teams.users,
    PRIMARY KEY (team, user_id)
);
CREATE INDEX ON teams.members (user_id);

-- The state. Only `put` writes this table, and only `send_snapshot` reads it. Every item must fit into a message.
CREATE TABLE teams.items (
    team text REFERENCES teams.teams ON DELETE CASCADE,
    key text CHECK (length(key) <= 200),
    value jsonb NOT NULL CONSTRAINT an_item_has_at_most_64_kb CHECK (octet_length(value::text) <= 64000),
    PRIMARY KEY (team, key)
);

CREATE TABLE teams.devices (
    host text CONSTRAINT a_host_belongs_to_one_user PRIMARY KEY CONSTRAINT a_device_is_one_host CHECK (host !~ '^[*@]'),
    user_id text NOT NULL REFERENCES teams.users,
    -- The other columns belong to `repair`.
    is_behind boolean NOT NULL DEFAULT false,  -- It needs a snapshot, and gets no changes until then.
    snapshot int8range,                        -- The outbox ids of its last snapshot of all teams.
    probe bigint,                              -- The outbox id of the probe that has no outcome yet.
    probe_at timestamptz NOT NULL DEFAULT now(),  -- The earliest time of the next probe.
    pause interval NOT NULL DEFAULT '1 second',
    tries_left integer NOT NULL DEFAULT 8,
    reason text                                -- Why its last snapshot or probe has failed.
);
CREATE INDEX ON teams.devices (user_id);
CREATE INDEX ON teams.devices (probe_at) WHERE is_behind AND probe IS NULL AND tries_left > 0;

-- The work of `repair`: failed rows, outcomes of probes, and requests for a snapshot, which have no outbox id.
CREATE TABLE teams.reports (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    host text,
    outbox_id bigint,
    result text,
    reason text
);
CREATE INDEX ON teams.reports (host);

-- == Locks ==

-- At a stricter level, no statement sees what the previous holder of a lock has committed.
CREATE FUNCTION teams.require_read_committed() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        RAISE feature_not_supported USING MESSAGE = 'the functions of teams must see the changes of a transaction '
            'that they wait for; use BEGIN ISOLATION LEVEL READ COMMITTED';
    END IF;
END $$;

-- Lock a user until the commit. A new user is created.
CREATE FUNCTION teams.lock_user(user_id text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM teams.require_read_committed();
    INSERT INTO teams.users VALUES (user_id) ON CONFLICT DO NOTHING;
    PERFORM FROM teams.users WHERE id = user_id FOR NO KEY UPDATE;
END $$;

-- Lock a team until the commit, and return whether it exists.
CREATE FUNCTION teams.lock_team(team text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM teams.require_read_committed();
    PERFORM FROM teams.teams WHERE id = team FOR NO KEY UPDATE;
    RETURN FOUND;
END $$;

-- Lock a team that must exist. The remedy ends the error's text.
CREATE FUNCTION teams.require_team(team text, remedy text DEFAULT '; insert it into teams.teams') RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT teams.lock_team(team) THEN
        RAISE foreign_key_violation USING MESSAGE = format('there is no team %L%s', team, remedy);
    END IF;
END $$;

-- Lock a user and all of that user's teams, and return their ids.
CREATE FUNCTION teams.lock_teams_of(user_id text) RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
    ids text[];
BEGIN
    PERFORM teams.lock_user(user_id);
    ids := ARRAY(SELECT team FROM teams.members AS m WHERE m.user_id = lock_teams_of.user_id ORDER BY team);
    PERFORM teams.lock_team(id) FROM unnest(ids) AS id;
    RETURN ids;
END $$;

-- Lock a team, and return whether a host belongs to one of its members. The answer holds until the commit.
CREATE FUNCTION teams.admits(team text, host text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF NOT teams.lock_team(team) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (
        SELECT FROM teams.members AS m JOIN teams.devices AS d USING (user_id)
        WHERE m.team = admits.team AND d.host = admits.host);
END $$;

-- == Sending ==
--
-- The header `teams` marks the messages that make up a device's copy. None has a ttl, and none is a bulk row.

-- Send a message to every device of a team, and return the outbox ids. No snapshot replaces it if it is refused.
CREATE FUNCTION teams.send(team text, body text, headers jsonb DEFAULT NULL) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
    PERFORM teams.require_team(team);
    RETURN roamcast.send_each(
        ARRAY(SELECT host FROM teams.members AS m JOIN teams.devices USING (user_id) WHERE m.team = send.team),
        body, headers => headers);
END $$;

-- Set an item of a team's state, or delete it if the value is NULL. Send the change, and return the new version.
CREATE FUNCTION teams.put(team text, key text, value jsonb) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    new_version bigint;
BEGIN
    PERFORM teams.require_team(team);
    UPDATE teams.teams SET version = version + 1 WHERE id = team RETURNING version INTO new_version;
    DELETE FROM teams.items AS i WHERE i.team = put.team AND i.key = put.key;
    IF value <> 'null' THEN
        INSERT INTO teams.items VALUES (team, key, value);
    END IF;
    PERFORM roamcast.send_each(
        ARRAY(SELECT host FROM teams.members AS m JOIN teams.devices USING (user_id)
              WHERE m.team = put.team AND NOT is_behind),
        jsonb_build_object('team', team, 'version', new_version, 'key', key, 'value', value)::text,
        headers => '{"teams": "change"}');
    RETURN new_version;
END $$;

-- Send the state of teams that the caller has locked, in pages of about 64 kB, and return the range of the outbox ids.
-- With is_all, these are all teams of the user, and the device drops any others.
CREATE FUNCTION teams.send_snapshot(host text, ids text[], is_all boolean) RETURNS int8range LANGUAGE plpgsql AS $$
DECLARE
    common CONSTANT jsonb := jsonb_build_object('snapshot', gen_random_uuid(), 'is_all', is_all, 'versions',
        (SELECT coalesce(jsonb_object_agg(id, version), '{}') FROM teams.teams WHERE id = ANY (ids)));
    page jsonb;
    sent bigint[];
BEGIN
    FOR page IN
        WITH listed AS (
            SELECT item, sum(octet_length(item::text) + 2) OVER (ORDER BY team, key) / 64000 AS part
            FROM teams.items, jsonb_build_array(team, key, value) AS item WHERE team = ANY (ids)
            UNION ALL SELECT NULL, 0)  -- An empty state has a page too.
        SELECT jsonb_build_object('page', row_number() OVER (ORDER BY part), 'pages', count(*) OVER (),
            'items', coalesce(jsonb_agg(item) FILTER (WHERE item IS NOT NULL), '[]'))
        FROM listed GROUP BY part ORDER BY part
    LOOP
        sent := sent || roamcast.send(host, (common || page)::text, headers => '{"teams": "page"}');
    END LOOP;
    RETURN int8range(sent[1], sent[cardinality(sent)], '[]');
END $$;

-- == Members and devices ==
--
-- Repeating one of these calls changes nothing, and sends nothing.

-- Add a user to a team, and send its state to that user's devices.
CREATE FUNCTION teams.add_member(team text, user_id text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM teams.lock_user(user_id);
    PERFORM teams.require_team(team);
    INSERT INTO teams.members VALUES (team, user_id) ON CONFLICT DO NOTHING;
    IF FOUND THEN
        PERFORM teams.send_snapshot(host, ARRAY[team], false) FROM teams.devices AS d
        WHERE d.user_id = add_member.user_id AND NOT is_behind;
    END IF;
END $$;

-- Remove a user from a team, and tell that user's devices to drop its state.
CREATE FUNCTION teams.remove_member(team text, user_id text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM teams.lock_user(user_id);
    PERFORM teams.require_team(team, ', so nobody was removed');
    DELETE FROM teams.members AS m WHERE m.team = remove_member.team AND m.user_id = remove_member.user_id;
    IF FOUND THEN
        PERFORM roamcast.send_each(ARRAY(SELECT host FROM teams.devices AS d WHERE d.user_id = remove_member.user_id),
            jsonb_build_object('team', team)::text, headers => '{"teams": "leave"}');
    END IF;
END $$;

-- Give a user a host that has been enrolled, and send it the state of that user's teams.
CREATE FUNCTION teams.add_device(user_id text, host text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    ids CONSTANT text[] := teams.lock_teams_of(user_id);
    sent int8range;
BEGIN
    IF NOT EXISTS (SELECT FROM teams.devices AS d WHERE d.host = add_device.host AND d.user_id = add_device.user_id) THEN
        sent := teams.send_snapshot(host, ids, true);
        -- This fails for another user's host, because that user's messages may still wait for it.
        INSERT INTO teams.devices (host, user_id, snapshot) VALUES (host, user_id, sent);
    END IF;
END $$;

-- Send nothing more to a user's host.
CREATE FUNCTION teams.remove_device(user_id text, host text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM teams.lock_teams_of(user_id);
    DELETE FROM teams.devices AS d WHERE d.host = remove_device.host AND d.user_id = remove_device.user_id;
END $$;

-- == Repair ==
--
-- A device is behind if it has asked for a snapshot, or if a row for it has failed. It first gets a probe, which is a
-- small message with `confirm`. The outcome `delivered` shows that it has read what was waiting, and only then is the
-- snapshot sent. So snapshots do not pile up for a device that asks without reading, or whose backlog is full.

-- Note that a device needs a snapshot. It cannot choose the teams, and an unknown host is ignored.
CREATE FUNCTION teams.request_snapshot(host text) RETURNS void LANGUAGE sql AS $$
    INSERT INTO teams.reports (host, result) SELECT d.host, 'asked' FROM teams.devices AS d WHERE d.host = $1;
$$;

-- This runs in the bridge's transaction, so no failure is missed. It must take no lock for which the bridge could wait.
CREATE FUNCTION teams.report_row() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO teams.reports (host, outbox_id, result, reason)
    VALUES (NEW.recipient, NEW.id, coalesce(NEW.outcome, NEW.state), NEW.reason);
    RETURN NULL;
END $$;
REVOKE ALL ON FUNCTION teams.report_row() FROM PUBLIC;

CREATE TRIGGER report_to_teams AFTER UPDATE OF state, outcome ON roamcast.outbox FOR EACH ROW
WHEN (NEW.headers ? 'teams' AND CASE WHEN NEW.confirm THEN OLD.outcome IS NULL AND NEW.outcome IS NOT NULL
    ELSE NEW.state <> OLD.state AND NEW.state IN ('refused', 'lost', 'unknown') END)
EXECUTE FUNCTION teams.report_row();

-- Take the next step for one device, and return whether there was one. Commit after each call.
CREATE FUNCTION teams.repair() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    chosen teams.devices;
    device teams.devices;
    report teams.reports;
    is_ready boolean := false;
BEGIN
    PERFORM teams.require_read_committed();
    -- A lock on the user protects the device's row. Several workers thus take different users.
    SELECT d.* INTO chosen FROM teams.devices AS d JOIN teams.users AS u ON u.id = d.user_id
    WHERE is_behind AND probe IS NULL AND tries_left > 0 AND probe_at <= now()
    ORDER BY probe_at LIMIT 1 FOR NO KEY UPDATE OF u SKIP LOCKED;
    IF NOT FOUND THEN
        SELECT d.* INTO chosen FROM teams.reports AS r JOIN teams.devices AS d USING (host)
            JOIN teams.users AS u ON u.id = d.user_id
        ORDER BY r.id LIMIT 1 FOR NO KEY UPDATE OF u SKIP LOCKED;
    END IF;
    IF NOT FOUND THEN
        DELETE FROM teams.reports AS r WHERE NOT EXISTS (SELECT FROM teams.devices WHERE host = r.host);
        RETURN false;
    END IF;
    SELECT * INTO device FROM teams.devices WHERE host = chosen.host AND user_id = chosen.user_id;
    IF NOT FOUND THEN
        RETURN true;  -- It has just been removed.
    END IF;

    FOR report IN
        WITH taken AS (DELETE FROM teams.reports WHERE host = device.host RETURNING *)
        SELECT * FROM taken ORDER BY outbox_id
    LOOP
        IF report.result = 'asked' THEN
            device.is_behind := true;
            device.tries_left := 8;
        ELSIF report.outbox_id = device.probe THEN
            device.probe := NULL;
            is_ready := report.result = 'delivered';
            CONTINUE WHEN is_ready;
            device.reason := coalesce(report.reason, report.result);
            -- A full backlog costs no try, because it ends by itself: the device either reads it or expires.
            IF device.reason !~ 'over quota|queue is full' THEN
                device.tries_left := device.tries_left - 1;
            END IF;
        ELSIF NOT device.is_behind AND report.result <> 'delivered' AND report.outbox_id >= lower(device.snapshot) THEN
            device.is_behind := true;
            device.reason := coalesce(report.reason, report.result);
            -- Without a limit, a snapshot that can never be stored would be sent for ever.
            device.tries_left := CASE WHEN device.snapshot @> report.outbox_id THEN device.tries_left - 1 ELSE 8 END;
        END IF;
    END LOOP;

    IF is_ready THEN
        device.snapshot := teams.send_snapshot(device.host, teams.lock_teams_of(device.user_id), true);
        device.is_behind := false;
    ELSIF device.is_behind AND device.probe IS NULL AND device.tries_left > 0 AND device.probe_at <= now() THEN
        device.probe := roamcast.send(device.host, '{}', headers => '{"teams": "probe"}', confirm => true);
        -- The pause doubles with each probe, up to five minutes, and begins anew after a quiet hour.
        device.pause := CASE WHEN device.probe_at < now() - interval '1 hour' THEN '1 second' ELSE device.pause END;
        device.probe_at := now() + device.pause;
        device.pause := least(2 * device.pause, '5 minutes');
    END IF;
    UPDATE teams.devices SET (is_behind, snapshot, probe, probe_at, pause, tries_left, reason) = (
        device.is_behind, device.snapshot, device.probe, device.probe_at, device.pause, device.tries_left, device.reason)
    WHERE host = device.host;
    RETURN true;
END $$;
