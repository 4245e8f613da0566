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

CREATE FUNCTION public.tenure_entity_due() RETURNS void
    LANGUAGE sql
    AS $$$$;

CREATE FUNCTION public.tenure_entity_due_506454c5(text[], double precision, bigint, text[], bytea[]) RETURNS TABLE(seq bigint, id bytea, partition text, kind text, key bytea, message_type text, data bytea, due double precision, reminder bytea, every double precision, attempts bigint, error text, unfinished bigint, scheduled double precision)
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
        WITH earliest AS (
            SELECT m.* FROM unnest($1::text[]) p (name), LATERAL (
                SELECT seq, id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled FROM tenure_entity_messages
                WHERE partition = p.name AND due > span.after AND due <= span.until
                    AND (kind, key) NOT IN (SELECT unnest($4::text[]), unnest($5::bytea[]))
                ORDER BY due, seq LIMIT ($3 / 16 + 1)) m
            WHERE (SELECT due FROM tenure_entity_messages WHERE due > span.after ORDER BY due LIMIT 1) <= span.until
            ORDER BY due, seq LIMIT $3)
        SELECT * FROM earliest
        UNION ALL
        SELECT m.* FROM (SELECT partition FROM earliest GROUP BY partition HAVING count(*) = ($3 / 16 + 1)) p (name),
            LATERAL (
                SELECT seq, id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled FROM tenure_entity_messages
                WHERE partition = p.name AND due > span.after AND due <= span.until
                    AND (kind, key) NOT IN (SELECT unnest($4::text[]), unnest($5::bytea[]))
                ORDER BY due, seq OFFSET ($3 / 16 + 1) LIMIT $3 - ($3 / 16 + 1)) m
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

CREATE FUNCTION public.tenure_entity_load() RETURNS void
    LANGUAGE sql
    AS $$$$;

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

INSERT INTO public.tenure_entity_meta VALUES (2, '3419b45018c87505', 'xxh3_64', 0, 64);

INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/messages', 1799588426328036, '["deposit"]', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/0', 1799588426561482, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/1', 1799588426561691, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/10', 1799588426561777, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/11', 1799588426561845, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/12', 1799588426561912, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/13', 1799588426561978, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/14', 1799588426562040, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/15', 1799588426562103, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/16', 1799588426562170, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/17', 1799588426562239, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/18', 1799588426562310, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/19', 1799588426562376, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/2', 1799588426562443, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/20', 1799588426562507, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/21', 1799588426562575, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/22', 1799588426562640, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/23', 1799588426562741, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/24', 1799588426562811, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/25', 1799588426562875, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/26', 1799588426562936, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/27', 1799588426563002, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/28', 1799588426563067, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/29', 1799588426563132, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/3', 1799588426563200, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/30', 1799588426563265, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/31', 1799588426563330, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/32', 1799588426563394, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/33', 1799588426563460, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/34', 1799588426563523, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/35', 1799588426563586, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/36', 1799588426563648, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/37', 1799588426563753, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/38', 1799588426563816, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/39', 1799588426563868, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/4', 1799588426563925, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/40', 1799588426563987, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/41', 1799588426564050, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/42', 1799588426564105, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/43', 1799588426564160, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/44', 1799588426564217, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/45', 1799588426564271, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/46', 1799588426564318, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/47', 1799588426564372, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/48', 1799588426580611, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/49', 1799588426580971, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/5', 1799588426581074, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/50', 1799588426581149, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/51', 1799588426581221, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/52', 1799588426581581, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/53', 1799588426581754, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/54', 1799588426581842, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/55', 1799588426581917, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/56', 1799588426581991, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/57', 1799588426582055, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/58', 1799588426582119, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/59', 1799588426582182, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/6', 1799588426582241, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/60', 1799588426582302, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/61', 1799588426582387, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/62', 1799588426582453, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/63', 1799588426582519, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/7', 1799588426582583, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/8', 1799588426582649, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Wallet/9', 1799588426582756, 'entities-95b5889d42f486f7b51e', 0, '2027-01-10 13:40:24.822219+00');

INSERT INTO public.tenure_entity_states VALUES ('Wallet', '\x616461', 1, '\x64');

SELECT pg_catalog.setval('public.tenure_entity_messages_seq_seq', 1, false);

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
