-- The part of revision 5 that precedes functions.sql in the migration of an existing schema.
--
-- Four functions gain the argument `confirm`. PostgreSQL cannot add an argument, and an overload would make calls
-- ambiguous. Dropping a function would fail the statements that are calling it, and is refused if a view uses it. So each
-- keeps its identity under a new name, and its successor gets its grants. functions.sql fills in both bodies.
DO $$
DECLARE
    old record;
    successor regprocedure;
    who text;
    option text;
BEGIN
    FOR old IN
        SELECT oid::regprocedure AS signature, proname AS name, pg_get_function_arguments(oid) AS arguments,
            oidvectortypes(proargtypes) AS types, prorettype::regtype AS result,
            coalesce(proacl, acldefault('f', proowner)) AS grants
        FROM pg_proc WHERE oid IN (
            to_regprocedure('roamcast.send(text, text, text, text, jsonb, boolean, interval)'),
            to_regprocedure('roamcast.send_each(text[], text, text, jsonb, interval)'),
            to_regprocedure('roamcast.send_bulk(text[], text, text, jsonb, interval)'),
            to_regprocedure('roamcast.send_live(text[], text, interval, text, text, jsonb)'))
    LOOP
        EXECUTE format('ALTER FUNCTION %s RENAME TO %I', old.signature, old.name || '_unconfirmed');
        EXECUTE format(
            'CREATE FUNCTION roamcast.%I(%s, confirm boolean DEFAULT false) RETURNS %s LANGUAGE plpgsql AS ''BEGIN END''',
            old.name, old.arguments, old.result);
        successor := format('roamcast.%I(%s, boolean)', old.name, old.types);
        FOR who IN SELECT coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')
            FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE oid = successor
        LOOP
            EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s', successor, who);
        END LOOP;
        FOR who, option IN
            SELECT coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'), CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END
            FROM aclexplode(old.grants)
        LOOP
            EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s %s', successor, who, option);
        END LOOP;
    END LOOP;
END $$;
