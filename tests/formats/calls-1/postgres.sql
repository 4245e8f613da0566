SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

CREATE DOMAIN public.tenure_entity_lock_timeout AS bigint
	CONSTRAINT tenure_entity_lock_timeout_check CHECK ((set_config('statement_timeout'::text, '0'::text, true) = '0'::text));

CREATE FUNCTION public.tenure_entity_backlog(double precision, bigint) RETURNS TABLE(pending bigint, dead bigint)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY SELECT
    (SELECT count(*) FROM (SELECT FROM tenure_entity_messages WHERE due <= $1 ORDER BY due LIMIT $2) pending),
    (SELECT count(*) FROM (SELECT FROM tenure_entity_messages WHERE due IS NULL ORDER BY due LIMIT $2) dead);
END $_$;

CREATE FUNCTION public.tenure_entity_check_epochs(names text[], epochs bigint[]) RETURNS TABLE(stale json)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY SELECT json_agg(f.name) FROM (SELECT unnest(names), unnest(epochs)) f (name, epoch) WHERE (SELECT epoch FROM tenure_entity_partitions WHERE name = f.name AND epoch = f.epoch AND run = pg_postmaster_start_time()) IS NULL;
END $$;

CREATE PROCEDURE public.tenure_entity_commit_batch(INOUT stale json, IN names text[], IN epochs bigint[], IN number bigint, IN is_recorded boolean, IN state_kinds text[], IN state_keys bytea[], IN state_versions bigint[], IN state_data bytea[], IN deleted_kinds text[], IN deleted_keys bytea[], IN reply_kinds text[], IN reply_keys bytea[], IN reply_ids bytea[], IN reply_types text[], IN reply_ttls double precision[], IN reply_data bytea[], IN consumed_ids bytea[], IN updated_ids bytea[], IN updated_due double precision[], IN updated_attempts bigint[], IN updated_errors text[], IN updated_unfinished bigint[], IN updated_scheduled double precision[], IN added_ids bytea[], IN added_partitions text[], IN added_kinds text[], IN added_keys bytea[], IN added_types text[], IN added_data bytea[], IN added_due double precision[], IN added_reminders bytea[], IN added_every double precision[], IN added_attempts bigint[], IN added_errors text[], IN added_unfinished bigint[], IN added_scheduled double precision[], IN lock_timeout public.tenure_entity_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; applied bigint; change record;
BEGIN
    IF NOT (current_setting('transaction_isolation') = 'read committed'
        AND current_setting('synchronous_commit') <> 'off' AND current_setting('client_min_messages') <> 'error') THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
    END IF;
    settings := set_config('lock_timeout', lock_timeout::text, true);
    settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true);
    IF is_recorded THEN
        SELECT json_agg(name) FILTER (WHERE latest IS NULL), max(latest) INTO stale, applied
        FROM (SELECT f.name, (SELECT last_commit FROM tenure_entity_partitions WHERE name = f.name AND epoch = f.epoch AND run = pg_postmaster_start_time() FOR NO KEY UPDATE) AS latest FROM (SELECT unnest(names), unnest(epochs)) f (name, epoch) OFFSET 0) locked;
    ELSE
        SELECT json_agg(name) FILTER (WHERE latest IS NULL), max(latest) INTO stale, applied
        FROM (SELECT f.name, (SELECT last_commit FROM tenure_entity_partitions WHERE name = f.name AND epoch = f.epoch AND run = pg_postmaster_start_time() FOR SHARE) AS latest FROM (SELECT unnest(names), unnest(epochs)) f (name, epoch) OFFSET 0) locked;
    END IF;
    IF stale IS NOT NULL THEN
        ROLLBACK;
        RETURN;
    END IF;
    IF is_recorded THEN
        UPDATE tenure_entity_partitions SET last_commit = greatest(last_commit, number) WHERE name = ANY (names);
    END IF;
    IF applied >= number THEN
        COMMIT;
        RETURN;
    END IF;
    IF state_keys IS NOT NULL THEN
        INSERT INTO tenure_entity_states
        SELECT unnest(state_kinds), unnest(state_keys), unnest(state_versions), unnest(state_data)
        ON CONFLICT (kind, key) DO UPDATE SET version = excluded.version, data = excluded.data;
    END IF;
    IF deleted_keys IS NOT NULL THEN
        FOR i IN 1 .. cardinality(deleted_keys) LOOP
            DELETE FROM tenure_entity_states WHERE kind = deleted_kinds[i] AND key = deleted_keys[i];
        END LOOP;
    END IF;
    IF reply_ids IS NOT NULL THEN
        INSERT INTO tenure_entity_replies
        SELECT unnest(reply_kinds), unnest(reply_keys), unnest(reply_ids), unnest(reply_types),
            date_part('epoch', now()) + unnest(reply_ttls), unnest(reply_data)
        ON CONFLICT (kind, key, request_id)
        DO UPDATE SET message_type = excluded.message_type, expires = excluded.expires, data = excluded.data;
    END IF;
    IF consumed_ids IS NOT NULL THEN
        DELETE FROM tenure_entity_messages WHERE id = ANY (consumed_ids);
    END IF;
    IF updated_ids IS NOT NULL THEN
        FOR change IN SELECT * FROM unnest(
            updated_ids, updated_due, updated_attempts, updated_errors, updated_unfinished, updated_scheduled
        ) u (id, due, attempts, error, unfinished, scheduled) LOOP
            UPDATE tenure_entity_messages SET due = change.due, attempts = change.attempts, error = change.error,
                unfinished = change.unfinished, scheduled = change.scheduled WHERE id = change.id;
        END LOOP;
    END IF;
    IF added_ids IS NOT NULL THEN
        INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled)
        SELECT unnest(added_ids), unnest(added_partitions), unnest(added_kinds), unnest(added_keys),
            unnest(added_types), unnest(added_data), unnest(added_due), unnest(added_reminders), unnest(added_every),
            unnest(added_attempts), unnest(added_errors), unnest(added_unfinished), unnest(added_scheduled)
        ON CONFLICT (id) DO NOTHING;
    END IF;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_entity_commit_with_jobs_6e24a426(INOUT stale json, IN names text[], IN epochs bigint[], IN number bigint, IN is_recorded boolean, IN state_kinds text[], IN state_keys bytea[], IN state_versions bigint[], IN state_data bytea[], IN deleted_kinds text[], IN deleted_keys bytea[], IN reply_kinds text[], IN reply_keys bytea[], IN reply_ids bytea[], IN reply_types text[], IN reply_ttls double precision[], IN reply_data bytea[], IN consumed_ids bytea[], IN updated_ids bytea[], IN updated_due double precision[], IN updated_attempts bigint[], IN updated_errors text[], IN updated_unfinished bigint[], IN updated_scheduled double precision[], IN added_ids bytea[], IN added_partitions text[], IN added_kinds text[], IN added_keys bytea[], IN added_types text[], IN added_data bytea[], IN added_due double precision[], IN added_reminders bytea[], IN added_every double precision[], IN added_attempts bigint[], IN added_errors text[], IN added_unfinished bigint[], IN added_scheduled double precision[], IN app_ text, IN ids text[], IN queues text[], IN ranks bigint[], IN delays double precision[], IN times double precision[], IN secrets text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN entities bytea[], IN dues double precision[], IN capacities bigint[], IN lock_timeout public.tenure_entity_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; applied bigint; change record;
BEGIN
    IF NOT (current_setting('transaction_isolation') = 'read committed'
        AND current_setting('synchronous_commit') <> 'off' AND current_setting('client_min_messages') <> 'error') THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
    END IF;
    settings := set_config('lock_timeout', lock_timeout::text, true);
    settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true);
    IF is_recorded THEN
        SELECT json_agg(name) FILTER (WHERE latest IS NULL), max(latest) INTO stale, applied
        FROM (SELECT f.name, (SELECT last_commit FROM tenure_entity_partitions WHERE name = f.name AND epoch = f.epoch AND run = pg_postmaster_start_time() FOR NO KEY UPDATE) AS latest FROM (SELECT unnest(names), unnest(epochs)) f (name, epoch) OFFSET 0) locked;
    ELSE
        SELECT json_agg(name) FILTER (WHERE latest IS NULL), max(latest) INTO stale, applied
        FROM (SELECT f.name, (SELECT last_commit FROM tenure_entity_partitions WHERE name = f.name AND epoch = f.epoch AND run = pg_postmaster_start_time() FOR SHARE) AS latest FROM (SELECT unnest(names), unnest(epochs)) f (name, epoch) OFFSET 0) locked;
    END IF;
    IF stale IS NOT NULL THEN
        ROLLBACK;
        RETURN;
    END IF;
    IF is_recorded THEN
        UPDATE tenure_entity_partitions SET last_commit = greatest(last_commit, number) WHERE name = ANY (names);
    END IF;
    IF applied >= number THEN
        COMMIT;
        RETURN;
    END IF;
    IF state_keys IS NOT NULL THEN
        INSERT INTO tenure_entity_states
        SELECT unnest(state_kinds), unnest(state_keys), unnest(state_versions), unnest(state_data)
        ON CONFLICT (kind, key) DO UPDATE SET version = excluded.version, data = excluded.data;
    END IF;
    IF deleted_keys IS NOT NULL THEN
        FOR i IN 1 .. cardinality(deleted_keys) LOOP
            DELETE FROM tenure_entity_states WHERE kind = deleted_kinds[i] AND key = deleted_keys[i];
        END LOOP;
    END IF;
    IF reply_ids IS NOT NULL THEN
        INSERT INTO tenure_entity_replies
        SELECT unnest(reply_kinds), unnest(reply_keys), unnest(reply_ids), unnest(reply_types),
            date_part('epoch', now()) + unnest(reply_ttls), unnest(reply_data)
        ON CONFLICT (kind, key, request_id)
        DO UPDATE SET message_type = excluded.message_type, expires = excluded.expires, data = excluded.data;
    END IF;
    IF consumed_ids IS NOT NULL THEN
        DELETE FROM tenure_entity_messages WHERE id = ANY (consumed_ids);
    END IF;
    IF updated_ids IS NOT NULL THEN
        FOR change IN SELECT * FROM unnest(
            updated_ids, updated_due, updated_attempts, updated_errors, updated_unfinished, updated_scheduled
        ) u (id, due, attempts, error, unfinished, scheduled) LOOP
            UPDATE tenure_entity_messages SET due = change.due, attempts = change.attempts, error = change.error,
                unfinished = change.unfinished, scheduled = change.scheduled WHERE id = change.id;
        END LOOP;
    END IF;
    IF added_ids IS NOT NULL THEN
        INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled)
        SELECT unnest(added_ids), unnest(added_partitions), unnest(added_kinds), unnest(added_keys),
            unnest(added_types), unnest(added_data), unnest(added_due), unnest(added_reminders), unnest(added_every),
            unnest(added_attempts), unnest(added_errors), unnest(added_unfinished), unnest(added_scheduled)
        ON CONFLICT (id) DO NOTHING;
    END IF;
    settings := tenure_job_admit_40e6a03e(app_, ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues, capacities);
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_entity_due(text[], double precision, bigint, text[], bytea[]) RETURNS TABLE(seq bigint, id bytea, partition text, kind text, key bytea, message_type text, data bytea, due double precision, reminder bytea, every double precision, attempts bigint, error text, unfinished bigint, scheduled double precision)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY 
    SELECT page.* FROM (VALUES ('-infinity'::float8, 0::float8), (0, $2::float8)) span (after, until), LATERAL (
        SELECT m.* FROM unnest($1::text[]) p (name), LATERAL (
            SELECT seq, id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled FROM tenure_entity_messages
            WHERE partition = p.name AND due > span.after AND due <= span.until
                AND (kind, key) NOT IN (SELECT unnest($4::text[]), unnest($5::bytea[]))
            ORDER BY due, seq LIMIT $3
        ) m
        WHERE (SELECT due FROM tenure_entity_messages WHERE due > span.after ORDER BY due LIMIT 1) <= span.until
        ORDER BY due, seq LIMIT $3
    ) page
    UNION ALL
    SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, (SELECT due FROM tenure_entity_messages WHERE due > $2 ORDER BY due LIMIT 1), NULL, NULL, NULL, NULL,
        NULL, NULL
    ORDER BY due, seq;
END $_$;

CREATE FUNCTION public.tenure_entity_due_for_aed9c8ff(text[], text[], bytea[], double precision, bigint) RETURNS TABLE(seq bigint, id bytea, partition text, kind text, key bytea, message_type text, data bytea, due double precision, reminder bytea, every double precision, attempts bigint, error text, unfinished bigint, scheduled double precision)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY 
    SELECT m.* FROM unnest($1::text[], $2::text[], $3::bytea[]) e (name, its_kind, its_key), LATERAL (
        (SELECT seq, id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled FROM tenure_entity_messages
        WHERE partition = e.name AND due = 0 AND kind = its_kind AND key = its_key AND reminder IS NULL
        ORDER BY seq LIMIT $5)
        UNION ALL
        (SELECT * FROM (SELECT seq, id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled FROM tenure_entity_messages
            WHERE kind = its_kind AND key = its_key AND reminder IS NOT NULL OFFSET 0) reminders
        WHERE due <= $4 ORDER BY due, seq LIMIT $5)
    ) m ORDER BY reminder IS NOT NULL, due, seq;
END $_$;

CREATE FUNCTION public.tenure_entity_load(text[], bytea[], text[], bytea[], bytea[]) RETURNS TABLE(kind text, key bytea, data bytea, version bigint, name bytea, message_type text, ttl double precision)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY 
    SELECT e.kind, e.key, hit.* FROM unnest($1::text[], $2::bytea[]) e (kind, key), LATERAL (
        SELECT data, version, NULL::bytea, NULL::text, NULL::float8 FROM tenure_entity_states
        WHERE kind = e.kind AND key = e.key
        UNION ALL
        SELECT id, NULL, reminder, NULL, NULL FROM tenure_entity_messages
        WHERE kind = e.kind AND key = e.key AND reminder IS NOT NULL OFFSET 0
    ) hit
    UNION ALL
    SELECT r.kind, r.key, hit.* FROM unnest($3::text[], $4::bytea[], $5::bytea[]) r (kind, key, id), LATERAL (
        SELECT data, NULL::bigint, request_id, message_type, expires - date_part('epoch', now()) AS ttl FROM tenure_entity_replies
        WHERE kind = r.kind AND key = r.key AND request_id = r.id LIMIT 1
    ) hit WHERE ttl > 0;
END $_$;

CREATE FUNCTION public.tenure_entity_load_ab766395(text[], bytea[], text[], bytea[], bytea[]) RETURNS TABLE(kind text, key bytea, data bytea, version bigint, name bytea, message_type text, ttl double precision)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY 
    SELECT e.kind, e.key, hit.* FROM unnest($1::text[], $2::bytea[]) e (kind, key), LATERAL (
        SELECT data, version, NULL::bytea, NULL::text, NULL::float8 FROM tenure_entity_states
        WHERE kind = e.kind AND key = e.key
        UNION ALL
        SELECT id, NULL, reminder, NULL, CASE WHEN error = '' THEN due END FROM tenure_entity_messages
        WHERE kind = e.kind AND key = e.key AND reminder IS NOT NULL OFFSET 0
    ) hit
    UNION ALL
    SELECT r.kind, r.key, hit.* FROM unnest($3::text[], $4::bytea[], $5::bytea[]) r (kind, key, id), LATERAL (
        SELECT data, NULL::bigint, request_id, message_type, expires - date_part('epoch', now()) AS ttl FROM tenure_entity_replies
        WHERE kind = r.kind AND key = r.key AND request_id = r.id LIMIT 1
    ) hit WHERE ttl > 0;
END $_$;

CREATE PROCEDURE public.tenure_entity_renew(INOUT owners json, IN store_id text, IN store_format bigint, IN host text, IN host_info text, IN evicted_ids text[], IN evicted_stamps bigint[], IN names text[], IN epochs bigint[], IN new_owners text[], IN lock_timeout public.tenure_entity_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; change record;
BEGIN
    IF NOT (current_setting('transaction_isolation') = 'read committed'
        AND current_setting('synchronous_commit') <> 'off' AND current_setting('client_min_messages') <> 'error') THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
    END IF;
    settings := set_config('lock_timeout', lock_timeout::text, true);
    settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true);
    IF NOT EXISTS (SELECT FROM tenure_entity_meta WHERE id = store_id AND format = store_format) THEN
        RAISE undefined_table USING MESSAGE = 'the entity store was replaced while it was open';
    END IF;
    INSERT INTO tenure_entity_hosts AS h VALUES (host, floor(date_part('epoch', clock_timestamp()) * 1e3), coalesce(host_info, ''))
    ON CONFLICT (id) DO UPDATE
    SET renewed = excluded.renewed + (excluded.renewed = h.renewed)::integer, info = excluded.info;
    IF host_info IS NULL THEN
        DELETE FROM tenure_entity_hosts WHERE id = host;
    END IF;
    FOR i IN 1 .. cardinality(evicted_ids) LOOP
        DELETE FROM tenure_entity_hosts WHERE id = (
            SELECT id FROM tenure_entity_hosts WHERE id = evicted_ids[i] AND renewed = evicted_stamps[i]
            FOR UPDATE SKIP LOCKED);
    END LOOP;
    FOR change IN SELECT * FROM unnest(names, epochs, new_owners) m (name, epoch, owner) LOOP
        IF change.epoch = 0 THEN
            INSERT INTO tenure_entity_partitions (name, epoch) VALUES (change.name, 2) ON CONFLICT DO NOTHING;
        END IF;
        UPDATE tenure_entity_partitions
        SET epoch = greatest(epoch + 1, (date_part('epoch', clock_timestamp()) * 1e6)::bigint), run = pg_postmaster_start_time(), owner = change.owner, last_commit = 0
        WHERE name = change.name AND CASE WHEN run = pg_postmaster_start_time() THEN epoch ELSE 0 END = change.epoch
            AND (owner = host OR NOT EXISTS (SELECT FROM tenure_entity_hosts WHERE id = owner));
    END LOOP;
    SELECT json_build_object(
        'now', floor(date_part('epoch', clock_timestamp()) * 1e3)::bigint,
        'hosts', (SELECT coalesce(json_object_agg(id, json_build_array(renewed, info)), '{}')
            FROM tenure_entity_hosts),
        'partitions', (SELECT coalesce(json_object_agg(name, json_build_array(CASE WHEN run = pg_postmaster_start_time() THEN epoch ELSE 0 END, owner)), '{}')
            FROM tenure_entity_partitions)
    ) INTO owners;
    COMMIT;
END $$;

SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.tenure_entity_hosts (
    id text NOT NULL COLLATE pg_catalog."C",
    renewed bigint NOT NULL,
    info text NOT NULL
)
WITH (vacuum_truncate=off);

CREATE TABLE public.tenure_entity_messages (
    seq bigint NOT NULL,
    id bytea NOT NULL,
    partition text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    message_type text NOT NULL,
    due double precision,
    reminder bytea,
    every double precision,
    attempts bigint NOT NULL,
    error text NOT NULL,
    data bytea NOT NULL,
    unfinished bigint DEFAULT 0 NOT NULL,
    scheduled double precision
)
WITH (autovacuum_vacuum_scale_factor='0.01', vacuum_index_cleanup='on', vacuum_truncate=off);

ALTER TABLE public.tenure_entity_messages ALTER COLUMN seq ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.tenure_entity_messages_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.tenure_entity_meta (
    format bigint NOT NULL,
    id text NOT NULL,
    hash text NOT NULL,
    seed bigint NOT NULL,
    partitions bigint NOT NULL
);

CREATE TABLE public.tenure_entity_partitions (
    name text NOT NULL COLLATE pg_catalog."C",
    epoch bigint NOT NULL,
    owner text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    last_commit bigint DEFAULT 0 NOT NULL,
    run timestamp with time zone,
    CONSTRAINT store_was_upgraded_to_format_2 CHECK ((epoch > 1))
);

CREATE TABLE public.tenure_entity_replies (
    kind text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    request_id bytea NOT NULL,
    message_type text NOT NULL,
    expires double precision NOT NULL,
    data bytea NOT NULL
);

CREATE TABLE public.tenure_entity_states (
    kind text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    version bigint NOT NULL,
    data bytea NOT NULL
)
WITH (fillfactor='70');

INSERT INTO public.tenure_entity_messages VALUES (1, '\x6b1c3280dd1be0ffaa2a000000000000', 'Alarm/31', 'Alarm', '\x61', 'ring', 1798848419.563412, '\x72696e67', NULL, 0, '', '\x84a4726f6f6d81a66e756d62657207a3646179aa323033302d30312d3032a4746f6e65a462656c6ca95f5f756e7365745f5f81a6736368656d61c7470193c408818bcd80b36af9f481a17291009293a472696e6783a4726f6f6d81a1729101a364617980a4746f6e6581a164c405a462656570c293a4526f6f6d81a66e756d62657280c2', 0, NULL);
INSERT INTO public.tenure_entity_messages VALUES (2, '\x6b1c3280dd1be0ffaa2a000000000001', 'Alarm/2', 'Alarm', '\x6f74686572', 'note', 0, NULL, NULL, 0, '', '\x83a56c6576656c01a474657874a66f7574626f78a95f5f756e7365745f5f81a6736368656d61c72b0193c40845aff5abc4390e4681a17291009193a46e6f746582a47465787480a56c6576656c81a164c40100c2', 0, 1798848419.563512);

INSERT INTO public.tenure_entity_meta VALUES (2, '6622e7f18bfe6ef6', 'xxh3_64', 0, 64);

INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/0', 1798848419329599, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/1', 1798848419329697, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/10', 1798848419329748, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/11', 1798848419329791, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/12', 1798848419329832, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/13', 1798848419329872, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/14', 1798848419329992, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/15', 1798848419330076, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/16', 1798848419330124, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/17', 1798848419330163, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/18', 1798848419330201, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/19', 1798848419330241, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/2', 1798848419330279, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/20', 1798848419330318, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/21', 1798848419330357, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/22', 1798848419330395, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/23', 1798848419330434, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/24', 1798848419330472, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/25', 1798848419334548, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/26', 1798848419334738, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/27', 1798848419334802, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/28', 1798848419334847, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/29', 1798848419334888, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/3', 1798848419334928, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/30', 1798848419334968, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/32', 1798848419335065, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/33', 1798848419335105, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/34', 1798848419335144, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/35', 1798848419335183, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/36', 1798848419335221, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/37', 1798848419335260, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/38', 1798848419335304, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/39', 1798848419335343, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/4', 1798848419335382, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/40', 1798848419335421, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/41', 1798848419335459, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/42', 1798848419335497, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/43', 1798848419335535, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/44', 1798848419335573, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/45', 1798848419335612, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/46', 1798848419335651, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/47', 1798848419335689, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/48', 1798848419335727, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/49', 1798848419335798, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/5', 1798848419335872, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/50', 1798848419335939, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/51', 1798848419336005, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/52', 1798848419336067, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/31', 1798848419335008, 'entities-6b1c3280dd1be0ffaa2a', 1, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/53', 1798848419336270, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/54', 1798848419336317, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/55', 1798848419336357, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/56', 1798848419336396, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/57', 1798848419336436, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/58', 1798848419336475, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/59', 1798848419336514, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/6', 1798848419336559, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/60', 1798848419336599, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/61', 1798848419336639, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/62', 1798848419336677, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/63', 1798848419336716, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/7', 1798848419336755, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/8', 1798848419336794, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Alarm/9', 1798848419336834, 'entities-6b1c3280dd1be0ffaa2a', 0, '2027-01-02 00:06:58.387231+00');

INSERT INTO public.tenure_entity_replies VALUES ('Alarm', '\x61', '\x6669727374', 'set', 2798848419.564749, '\x82a66e756d62657207a95f5f756e7365745f5f81a6736368656d61c7210193c40888ae7b5ace5ff08d81a17291009193a4526f6f6d81a66e756d62657280c2');

SELECT pg_catalog.setval('public.tenure_entity_messages_seq_seq', 2, true);

ALTER TABLE ONLY public.tenure_entity_hosts
    ADD CONSTRAINT tenure_entity_hosts_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.tenure_entity_messages
    ADD CONSTRAINT tenure_entity_messages_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.tenure_entity_meta
    ADD CONSTRAINT tenure_entity_meta_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.tenure_entity_partitions
    ADD CONSTRAINT tenure_entity_partitions_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.tenure_entity_replies
    ADD CONSTRAINT tenure_entity_replies_pkey PRIMARY KEY (kind, key, request_id);

ALTER TABLE ONLY public.tenure_entity_states
    ADD CONSTRAINT tenure_entity_states_pkey PRIMARY KEY (kind, key);

CREATE INDEX tenure_entity_messages_by_due ON public.tenure_entity_messages USING btree (due);

CREATE INDEX tenure_entity_messages_by_partition ON public.tenure_entity_messages USING btree (partition, due, seq);

CREATE INDEX tenure_entity_reminders ON public.tenure_entity_messages USING btree (kind, key) WHERE (reminder IS NOT NULL);

CREATE INDEX tenure_entity_replies_by_expiry ON public.tenure_entity_replies USING btree (expires);
