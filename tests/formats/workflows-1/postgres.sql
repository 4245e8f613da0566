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

CREATE DOMAIN public.tenure_job_lock_timeout AS bigint
	CONSTRAINT tenure_job_lock_timeout_check CHECK ((set_config('statement_timeout'::text, '0'::text, true) = '0'::text));

CREATE DOMAIN public.tenure_lock_timeout AS bigint
	CONSTRAINT tenure_lock_timeout_check CHECK ((set_config('statement_timeout'::text, '0'::text, true) = '0'::text));

CREATE FUNCTION public.tenure_changes_1(after bigint, bounds bytea[]) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; v record; reached bigint; last bigint := 0; size bigint := 0; items bytea[] := '{}'; item bytea;
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    IF after > head OR (after < epoch AND EXISTS (SELECT previous FROM (SELECT previous FROM tenure_epochs WHERE revision > after ORDER BY revision LIMIT 1) following WHERE previous < after)) THEN
        RETURN int8send(2) || int8send(0);
    ELSIF after < head AND after + 1 < coalesce((SELECT max(revision) FROM tenure_floors), 0) THEN
        RETURN int8send(1) || int8send(coalesce((SELECT max(revision) FROM tenure_floors), 0));
    END IF;
    reached := head;
    IF after < head AND cardinality(bounds) > 0 THEN
        FOR v IN SELECT * FROM tenure_log WHERE seq > 0 AND revision > after AND width_bucket(key, bounds) % 2 = 1
            ORDER BY revision, seq
        LOOP
            IF v.revision > last AND (cardinality(items) >= 1000 OR size >= 4194304) THEN
                reached := last;
                EXIT;
            END IF;
            items := items || (int8send(v.create_revision) || int8send(v.revision) || int8send(v.version) || int8send(v.lease) || int8send(octet_length(v.key)) || int8send(octet_length(v.value)) || v.key || v.value);
            size := size + octet_length(v.value);
            last := v.revision;
        END LOOP;
        SELECT string_agg(part, '') INTO item FROM unnest(items) part;
    END IF;
    RETURN int8send(0) || int8send(head) || int8send(epoch) || int8send(reached) || int8send(cardinality(items)) || coalesce(item, '');
END $$;

CREATE PROCEDURE public.tenure_collect_payloads_1(INOUT result bytea, IN most_bytes bigint, IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; orphan bigint := 0; n bigint := 0;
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
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF pg_try_advisory_xact_lock(1415933559, 'tenure_store'::regclass::oid::integer) THEN
        WITH RECURSIVE owners (owner) AS (
            SELECT min(owner) FROM tenure_payloads UNION ALL
            SELECT (SELECT min(p.owner) FROM tenure_payloads p WHERE p.owner > o.owner) FROM owners o WHERE o.owner > 0)
        SELECT owner INTO orphan FROM owners WHERE owner NOT IN (SELECT owner FROM tenure_leases) LIMIT 1;
        DELETE FROM tenure_payloads WHERE ctid = ANY (ARRAY(SELECT ctid FROM (
            SELECT ctid, sum(size) OVER (ORDER BY name) - size AS before FROM tenure_payloads WHERE owner = orphan
            ORDER BY name LIMIT 2000) step WHERE before < most_bytes));
        GET DIAGNOSTICS n = ROW_COUNT;
    END IF;
    result := int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_compact_1(INOUT result bytea, IN target bigint, IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; old_floor bigint; new_floor bigint; new_weight bigint;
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
    IF target > 0 THEN
        PERFORM pg_advisory_xact_lock(1415933558, 'tenure_store'::regclass::oid::integer);
    ELSIF NOT pg_try_advisory_xact_lock(1415933558, 'tenure_store'::regclass::oid::integer) THEN
        RETURN;
    END IF;
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    old_floor := coalesce((SELECT max(revision) FROM tenure_floors), 0);
    SELECT count(*), max(revision), max(weight) INTO epoch, new_floor, new_weight FROM (
        SELECT revision, weight FROM tenure_log WHERE seq > 0
            AND revision > old_floor AND revision <= coalesce(nullif(target, 0), head)
        ORDER BY revision, seq LIMIT 2000) step WHERE target > 0 OR weight <= total - 67108864;
    IF target > 0 AND epoch < 2000 THEN
        new_floor := target;
    END IF;
    IF new_floor > old_floor THEN
        DELETE FROM tenure_log WHERE ctid = ANY (ARRAY(
            SELECT (SELECT v.ctid FROM tenure_log v WHERE v.key = later.key AND v.revision = later.previous)
            FROM (SELECT key, previous FROM tenure_log WHERE seq > 0 AND revision > old_floor AND revision <= new_floor
                ORDER BY revision, seq OFFSET 0) later WHERE previous IS NOT NULL));
        DELETE FROM tenure_log WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_log WHERE seq > 0 AND revision >= old_floor AND revision < new_floor AND version = 0
                AND weight < total ORDER BY revision, seq));
        INSERT INTO tenure_floors VALUES (new_floor, coalesce(new_weight, coalesce((SELECT weight FROM tenure_floors ORDER BY revision DESC LIMIT 1), 0)));
        DELETE FROM tenure_floors WHERE revision = old_floor;
    END IF;
    result := int8send(old_floor) || int8send(greatest(new_floor, old_floor));
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_confirm_1(INOUT result bytea, IN restart_leases boolean, IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; 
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
    PERFORM pg_advisory_xact_lock(1415933557, 'tenure_store'::regclass::oid::integer);
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN
        head := greatest(head, (SELECT max(revision) FROM tenure_epochs), 1);
        epoch := greatest(head + 1000000, (date_part('epoch', clock_timestamp()) * 1e6)::bigint);
        DELETE FROM tenure_epochs
        WHERE revision <= (SELECT revision FROM tenure_epochs ORDER BY revision DESC OFFSET 999 LIMIT 1);
        INSERT INTO tenure_epochs VALUES (epoch, head);
        DELETE FROM tenure_run WHERE true;
        INSERT INTO tenure_run VALUES (epoch, pg_postmaster_start_time(), pg_current_xact_id()::xid);
        UPDATE tenure_leases SET deadline = date_part('epoch', clock_timestamp()) + ttl
        WHERE id IN (SELECT id FROM tenure_leases ORDER BY id FOR UPDATE);
        head := epoch;
    END IF;
    UPDATE tenure_store SET confirmations = confirmations + 1 WHERE id > '';
    IF restart_leases THEN
        UPDATE tenure_leases SET deadline = date_part('epoch', clock_timestamp()) + ttl
        WHERE id IN (SELECT id FROM tenure_leases ORDER BY id FOR UPDATE);
    END IF;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_delete_payloads_1(INOUT result bytea, IN lease_id bigint, IN names bytea[], IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; lease_owner bigint; one bytea; n bigint := 0;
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
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    lease_owner := (SELECT owner FROM tenure_leases WHERE id = lease_id);
    FOREACH one IN ARRAY names LOOP
        DELETE FROM tenure_payloads WHERE owner = lease_owner AND name = one;
        n := n + FOUND::integer;
    END LOOP;
    result := int8send(n);
    COMMIT;
END $$;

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

CREATE FUNCTION public.tenure_get_payloads_1(lease_id bigint, names bytea[]) RETURNS SETOF bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint;
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    RETURN QUERY SELECT (SELECT value FROM tenure_payloads WHERE owner = (SELECT owner FROM tenure_leases WHERE id = lease_id) AND name = one)
    FROM unnest(names) one;
END $$;

CREATE PROCEDURE public.tenure_grant_1(INOUT result bytea, IN lease_id bigint, IN seconds bigint, IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; 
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
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    INSERT INTO tenure_leases (id, ttl, deadline) VALUES (lease_id, seconds, date_part('epoch', clock_timestamp()) + seconds) ON CONFLICT DO NOTHING;
    result := int8send(FOUND::integer);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_all_or_none_0e44d77d(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN ranks bigint[], IN delays double precision[], IN times double precision[], IN secrets text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN entities bytea[], IN capacities bigint[], IN unique_keys text[], IN count_per_job double precision, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); next record; current tenure_job_queues; room bigint; is_counted boolean; existing text; added text[] := '{}';
    duplicates bytea[] := '{}';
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
    FOR next IN SELECT DISTINCT ON (name) * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = next.name) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, next.name, coalesce(max(id), 0) + 1, clock, next.capacity, NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, next.name) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    END LOOP;
    FOR next IN SELECT * FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, unique_keys) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, unique_key, place)
        ORDER BY queue COLLATE "C", unique_key COLLATE "C", place
    LOOP
        LOOP
            INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN delay > 0 THEN 0 WHEN lock_key IS NULL THEN 1 ELSE 4 END, rank,
            clock + delay + (place - 1) * 1e-06::float8, clock, coalesce(scheduled_at, clock + delay), secret, arguments,
            module, headers, lock_key, entity, next.unique_key
        FROM (VALUES (next.id, next.queue, next.rank, next.delay, next.scheduled_at, next.secret, next.arguments, next.module, next.headers, next.lock_key, next.entity, next.place)) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, place) WHERE true
        ON CONFLICT DO NOTHING;
            IF FOUND THEN
                added := added || next.queue;
                EXIT;
            END IF;
            EXIT WHEN EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id);
            SELECT id INTO existing FROM tenure_jobs WHERE app = app_ AND queue = next.queue
            AND unique_key BETWEEN next.unique_key AND next.unique_key ORDER BY unique_key LIMIT 1 FOR KEY SHARE;
            CONTINUE WHEN NOT FOUND;
            duplicates := duplicates || (int8send(next.place - 1) || int8send(octet_length(existing)) || textsend(existing));
            EXIT;
        END LOOP;
    END LOOP;
    FOR next IN SELECT queue, count(*) AS n FROM unnest(added) job (queue) GROUP BY queue ORDER BY queue COLLATE "C"
    LOOP
        IF (SELECT full_until IS NULL AND capacity > count_per_job * next.n FROM tenure_job_queues
            WHERE app = app_ AND name = next.queue) IS NOT TRUE
        THEN
            PERFORM pg_advisory_xact_lock('tenure_job_queues'::regclass::oid::integer, hashtext(app_ || '/' || next.queue));
                SELECT * INTO current FROM tenure_job_queues WHERE app = app_ AND name = next.queue;
                IF NOT FOUND THEN
                    RAISE serialization_failure USING MESSAGE = 'the queue has just been deleted';
                END IF;
                clock := date_part('epoch', clock_timestamp());
                is_counted := (current.full_until BETWEEN clock AND clock + current.capacity * 3e-06)
                    IS NOT TRUE;
            room := -1;
            IF is_counted THEN
                room := current.capacity - (SELECT count(*) FROM generate_series(0, 5) states (one), LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = next.queue
            ORDER BY state, queue, rank, at, id LIMIT least(current.capacity, 1e18) + 1) counted);
            END IF;
            IF room < 0 THEN
                ROLLBACK AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
                reply := int8send(-1) || int8send(octet_length(next.queue)) || textsend(next.queue);
                room := room + next.n;
            END IF;
            current.full_until := CASE WHEN room > 0 OR current.capacity <= 100 THEN NULL
                WHEN current.capacity <= 10000 THEN 0
                ELSE clock + current.capacity * 3e-06 END;
            UPDATE tenure_job_queues SET full_until = current.full_until
            WHERE app = app_ AND name = next.queue AND is_counted AND full_until IS DISTINCT FROM current.full_until;
            EXIT WHEN reply IS NOT NULL;
        END IF;
    END LOOP;
    IF added = '{}' THEN
        settings := set_config('synchronous_commit', 'off', true);
        COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
        PERFORM FROM tenure_job_meta WHERE id > '' FOR KEY SHARE;
    END IF;
    IF reply IS NULL AND duplicates <> '{}' THEN
        SELECT string_agg(part, '') INTO reply FROM unnest(duplicates) part;
    END IF;
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_apps_44d9edd1(app_ text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN (SELECT string_agg(int8send(octet_length(app)) || textsend(app) || int8send(queues), '')
        FROM (SELECT app, count(*) AS queues FROM tenure_job_queues GROUP BY app) apps);
END $$;

CREATE PROCEDURE public.tenure_job_beat_2b507a47(INOUT reply bytea, IN app_ text, IN me bigint, IN had_error boolean, IN max_gap double precision, IN ttl double precision, IN finished_queues text[], IN amounts bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); since float8; is_member boolean; dead record; n bigint; rescued bigint := 0; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    UPDATE tenure_job_workers w SET beat_at = clock, healthy_since = CASE
        WHEN had_error OR clock - beat_at NOT BETWEEN 0 AND max_gap OR NOT (w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid)
        THEN clock ELSE healthy_since END
    WHERE app = app_ AND id = me RETURNING healthy_since, (w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid) INTO since, is_member;
    IF since <= clock - ttl THEN
        FOR dead IN SELECT id, name FROM tenure_job_workers WHERE app = app_ AND beat_at <= clock - ttl LOOP
            CONTINUE WHEN NOT pg_try_advisory_xact_lock(dead.id);
            DELETE FROM tenure_job_workers WHERE ctid = (SELECT ctid FROM tenure_job_workers
                WHERE app = app_ AND id = dead.id AND beat_at <= clock - ttl FOR UPDATE SKIP LOCKED);
            CONTINUE WHEN NOT FOUND;
            WITH ended AS (
            UPDATE tenure_jobs SET state = 9, at = clock, expires_at = clock + 604800.0, is_cancelled = true,
            owner = NULL, holds = false, unique_key = NULL, attempts = attempts[cardinality(attempts) - 8:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": true}',
            '{', dead.name, started_at::numeric, clock::numeric)::json
            WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 3 AND owner = dead.id ORDER BY state, queue, rank, at, id))
        AND owner = dead.id AND is_cancelled RETURNING id, lock_key, entity)
        SELECT keys || array_agg(lock_key), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO keys, reported FROM ended;
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
            UPDATE tenure_jobs SET crashes = crashes + 1,
                state = CASE WHEN crashes + 1 >= 2 THEN 0 ELSE 1 END,
                at = CASE WHEN crashes + 1 < 2 THEN at
                    ELSE clock + least(2 ^ least(crashes + 1 - 2, 30), 300.0) END,
                attempts = attempts[cardinality(attempts) - 8:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": true}',
            '{', dead.name, started_at::numeric, clock::numeric)::json
            WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 3 AND owner = dead.id ORDER BY state, queue, rank, at, id))
        AND owner = dead.id;
            GET DIAGNOSTICS n = ROW_COUNT;
            rescued := rescued + n;
        END LOOP;
        IF keys IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
            WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        END IF;
    END IF;
    FOR i IN 1 .. cardinality(finished_queues) LOOP
        UPDATE tenure_job_counts SET finished = finished + amounts[i] WHERE app = app_ AND queue = finished_queues[i];
    END LOOP;
    reply := int8send((is_member IS TRUE)::integer) || int8send(rescued + coalesce(cardinality(keys), 0));
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_cancel_a649e33b(INOUT reply bytea, IN app_ text, IN queue_ text, IN ids text[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); id_ text; next record; ended text[]; rest text[]; n bigint := 0; has_passed boolean := false;
    reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    WHILE ids <> '{}' LOOP
        PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
        WITH cancelled AS (
            UPDATE tenure_jobs SET state = 9, at = clock, expires_at = clock + 604800.0, is_cancelled = true,
            owner = NULL, holds = false, unique_key = NULL WHERE ctid = ANY (ARRAY(
                SELECT job FROM unnest(ids) wanted (id), LATERAL (SELECT ctid AS job FROM tenure_jobs WHERE app = app_ AND id = wanted.id
                    AND queue = queue_ AND state + 0 < 6 AND state + 0 <> 3
                    FOR UPDATE SKIP LOCKED) locked))
            RETURNING id, lock_key, entity)
        SELECT array_agg(id), array_agg(DISTINCT lock_key), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO ended, keys, reported FROM cancelled;
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
        WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        has_passed := has_passed OR holder_ids IS NOT NULL;
        IF ended IS NOT NULL THEN
            n := n + cardinality(ended);
            UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_ AND full_until > 0;
        END IF;
        rest := '{}';
        FOREACH id_ IN ARRAY ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(ended)) LOOP
            SELECT state, owner INTO next FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_;
            CONTINUE WHEN NOT FOUND OR next.state >= 6;
            COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
            IF next.state = 3 THEN
                PERFORM pg_advisory_xact_lock(next.owner);
                UPDATE tenure_jobs SET is_cancelled = true
                WHERE app = app_ AND id = id_ AND owner = next.owner AND state + 0 = 3;
                n := n + FOUND::integer;
                CONTINUE WHEN FOUND;
            ELSE
                PERFORM FROM tenure_jobs WHERE app = app_ AND id = id_ FOR UPDATE;
            END IF;
            rest := rest || id_;
        END LOOP;
        ids := rest;
        IF ids <> '{}' THEN
            COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
        END IF;
    END LOOP;
    reply := int8send(n) || int8send(has_passed::integer);
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_cancelled_99b3853a(app_ text, ids text[]) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN (SELECT string_agg(int8send(octet_length(claim.id)) || textsend(claim.id), '') FROM unnest(ids) claim (id)
        WHERE (SELECT is_cancelled FROM tenure_jobs WHERE app = app_ AND id = claim.id));
END $$;

CREATE PROCEDURE public.tenure_job_clean_up_cdff9c5a(INOUT reply bytea, IN app_ text, IN oldest double precision, IN cutoff double precision, IN keep double precision, IN min_keep double precision, IN max_finished bigint, IN most bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); visited bigint := 0; n bigint := 0; queue_ text; kept bigint; excess bigint := 0; drops bytea := ''; expired bigint; has_more boolean := false;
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
    IF pg_try_advisory_xact_lock('tenure_job_counts'::regclass::oid::integer, hashtext(app_)) THEN
        IF oldest IS NULL THEN
            visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass);
            SELECT at INTO oldest FROM tenure_jobs WHERE app = app_ AND state = 8 AND expires_at IS NULL ORDER BY state, expires_at, at LIMIT 1;
            IF oldest < clock - min_keep THEN
                SELECT at INTO cutoff FROM tenure_jobs WHERE app = app_ AND state = 8 AND expires_at IS NULL AND at >= oldest
                ORDER BY expires_at DESC, at DESC OFFSET max_finished LIMIT 1;
                cutoff := greatest(cutoff, clock - keep);
            END IF;
            visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass) - visited;
        END IF;
        IF oldest <= cutoff THEN
            WITH deleted AS (
                DELETE FROM tenure_jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 8 AND expires_at IS NULL
                    AND at BETWEEN oldest AND least(cutoff, clock - min_keep)
                    ORDER BY state, expires_at, at LIMIT most FOR UPDATE SKIP LOCKED))
                RETURNING at)
            SELECT count(*), coalesce(max(at), oldest) INTO n, oldest FROM deleted;
        END IF;
        FOR one IN 8 .. 9 LOOP
            DELETE FROM tenure_jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM tenure_jobs
                WHERE app = app_ AND state = one AND state >= 8 AND expires_at <= clock - min_keep
                ORDER BY state, expires_at, at LIMIT most FOR UPDATE SKIP LOCKED));
            GET DIAGNOSTICS expired = ROW_COUNT;
            has_more := has_more OR expired = most;
        END LOOP;
        FOR queue_, kept IN SELECT name, max_failed FROM tenure_job_queues WHERE app = app_ AND max_failed < 4611686018427387904
            ORDER BY name
        LOOP
            SELECT count(*) - kept INTO excess FROM (SELECT FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ ORDER BY at, id LIMIT kept + most) jobs;
            CONTINUE WHEN excess <= 0;
            DELETE FROM tenure_jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM tenure_jobs WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ ORDER BY at, id LIMIT excess)) FOR UPDATE SKIP LOCKED));
            GET DIAGNOSTICS excess = ROW_COUNT;
            CONTINUE WHEN excess = 0;
            UPDATE tenure_job_counts SET dropped = dropped + excess WHERE app = app_ AND queue = queue_;
            drops := drops || int8send(octet_length(queue_)) || textsend(queue_) || int8send(excess);
            EXIT WHEN excess = most;
        END LOOP;
    END IF;
    reply := float8send(coalesce(oldest, 0)) || float8send(coalesce(cutoff, 0)) || int8send(visited) || int8send(n)
        || boolsend(has_more OR excess = most) || drops;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_configure_526ee15a(INOUT reply bytea, IN app_ text, IN queue_ text, IN capacity_ bigint, IN max_failed_ bigint, IN settings_ text, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); 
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
    UPDATE tenure_job_queues q SET capacity = coalesce(capacity_, capacity),
        full_until = CASE WHEN capacity <> capacity_ THEN 0 ELSE full_until END,
        max_failed = coalesce(max_failed_, max_failed), settings = coalesce(settings_, q.settings)
    WHERE app = app_ AND name = queue_;
    reply := int8send(FOUND::integer);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_copy_a0d2be9c(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN states bigint[], IN times double precision[], IN enqueue_times double precision[], IN scheduled_times double precision[], IN ranks bigint[], IN failure_counts bigint[], IN crash_counts bigint[], IN secrets text[], IN message_ids text[], IN records text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN unique_keys text[], IN holders bigint[], IN entities bytea[], IN capacity_ bigint, IN source_ text, IN token_ bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); queue_ text; next record; n bigint := 0; has_key boolean; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    FOREACH queue_ IN ARRAY queues LOOP
        IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = queue_) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, queue_, coalesce(max(id), 0) + 1, clock, capacity_, NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, queue_) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    END LOOP;
    keys := array_remove(lock_keys, '');
    IF keys <> '{}' THEN
        PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
    END IF;
    FOR next IN SELECT * FROM unnest(ids, queues, states, times, enqueue_times, scheduled_times, ranks, failure_counts,
        crash_counts, secrets, message_ids, records, data, modules, header_texts, lock_keys, unique_keys, holders,
        entities)
        job (id, queue, state, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts,
            arguments, module, headers, lock_key, unique_key, holds, entity)
    LOOP
        has_key := next.holds = 1 AND next.lock_key <> '' AND next.state <> 7
            AND (SELECT holds AND id <> next.id FROM tenure_jobs WHERE app = app_ AND lock_key = next.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) IS NOT TRUE;
        INSERT INTO tenure_jobs AS j (app, id, state, source, token, is_held_failed, queue, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts, arguments, module, headers, lock_key, unique_key, holds, entity)
        VALUES (app_, next.id,
            CASE WHEN source_ IS NOT NULL THEN 6 WHEN next.state = 7 THEN 7
                ELSE CASE WHEN next.at > clock THEN 0 WHEN next.lock_key <> '' AND NOT has_key THEN 4
        WHEN next.crashes >= 2 THEN 2 ELSE 1 END END,
            source_, token_, CASE WHEN source_ IS NOT NULL THEN next.state = 7 END,
            next.queue, next.at, next.enqueued_at, next.scheduled_at, next.rank, next.failures, next.crashes,
            next.secret, nullif(next.message_id, ''), ARRAY(SELECT json_array_elements(next.attempts::json)),
            next.arguments, nullif(next.module, ''), nullif(next.headers, ''), nullif(next.lock_key, ''),
            NULL, has_key, next.entity)
        ON CONFLICT (app, id) DO UPDATE
        SET (state, source, token, is_held_failed, queue, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts, arguments, module, headers, lock_key, unique_key, holds, entity) = (excluded.state, excluded.source, excluded.token,
            excluded.is_held_failed, excluded.queue, excluded.at, excluded.enqueued_at, excluded.scheduled_at, excluded.rank, excluded.failures, excluded.crashes, excluded.secret, excluded.message_id, excluded.attempts, excluded.arguments, excluded.module, excluded.headers, excluded.lock_key, excluded.unique_key, excluded.holds, excluded.entity),
            replaced_numbers = CASE WHEN j.source = source_ AND j.token < token_ THEN j.replaced_numbers
                ELSE ARRAY[j.at, j.enqueued_at, j.scheduled_at, j.rank, j.failures, j.crashes] END,
            replaced_texts = CASE WHEN j.source = source_ AND j.token < token_ THEN j.replaced_texts
                ELSE ARRAY[j.queue, j.message_id, array_to_json(j.attempts)::text] END
        WHERE source_ IS NOT NULL AND (j.source = source_ AND j.token < token_
            OR next.state <> 7 AND (j.state = 7 OR j.is_held_failed));
        CONTINUE WHEN NOT FOUND;
        n := n + 1;
        CONTINUE WHEN next.unique_key = '' OR next.state = 7;
        BEGIN
            UPDATE tenure_jobs SET unique_key = next.unique_key WHERE app = app_ AND id = next.id;
        EXCEPTION WHEN unique_violation THEN
        END;
    END LOOP;
    WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
    IF n < cardinality(ids) THEN
        UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
    END IF;
    reply := int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_declare_e274f893(INOUT reply bytea, IN app_ text, IN names text[], IN capacities bigint[], IN limits bigint[], IN served bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); 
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
    FOR i IN 1 .. cardinality(names) LOOP
        IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = names[i]) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, names[i], coalesce(max(id), 0) + 1, clock, capacities[i], nullif(limits[i], -1) FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, names[i]) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    END LOOP;
    FOR i IN 1 .. cardinality(names) LOOP
        CONTINUE WHEN served[i] = 0;
        UPDATE tenure_job_queues SET capacity = capacities[i], max_running = nullif(limits[i], -1),
            full_until = CASE WHEN capacity = capacities[i] THEN full_until ELSE 0 END
        WHERE app = app_ AND name = names[i] AND (capacity, coalesce(max_running, -1)) <> (capacities[i], limits[i]);
        IF FOUND THEN
            reply := int8send(1);
        END IF;
    END LOOP;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_delete_queue_9395301c(INOUT reply bytea, IN app_ text, IN queue_ text, IN ttl double precision, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); jobs tid[]; n bigint; most bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
    jobs := ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 6 AND queue = queue_ ORDER BY state, queue, rank, at, id FOR UPDATE);
    SELECT array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO reported FROM tenure_jobs WHERE ctid = ANY (jobs);
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
        WITH deleted AS (DELETE FROM tenure_jobs WHERE ctid = ANY (jobs) RETURNING lock_key)
        SELECT count(*), array_agg(DISTINCT lock_key) INTO n, keys FROM deleted;
        WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
    SELECT max_running INTO most FROM tenure_job_queues WHERE app = app_ AND name = queue_ FOR UPDATE;
    reply := int8send(FOUND::integer);
    IF most IS NULL OR NOT EXISTS (
        SELECT FROM tenure_job_workers WHERE app = app_ AND beat_at > clock - ttl AND queue_ = ANY (queues))
    THEN
        DELETE FROM tenure_job_queues WHERE app = app_ AND name = queue_;
        DELETE FROM tenure_job_counts WHERE app = app_ AND queue = queue_;
    END IF;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_discard_36a4ffb3(INOUT reply bytea, IN app_ text, IN queue_ text, IN is_failed boolean, IN id_ text, IN started double precision, IN most bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); jobs tid[]; n bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    IF id_ IS NOT NULL THEN
        DELETE FROM tenure_jobs WHERE ctid = (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND state + 0 = 7
        UNION ALL
        (SELECT ctid FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND queue = queue_
            AND state + 0 = 7 ORDER BY message_id)
        LIMIT 1) AND state + 0 = 7;
        GET DIAGNOSTICS n = ROW_COUNT;
    ELSIF is_failed THEN
        jobs := ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ AND at NOT BETWEEN coalesce(started, 'infinity') AND clock + 1
            ORDER BY at, id LIMIT most FOR UPDATE);
        DELETE FROM tenure_jobs WHERE ctid = ANY (jobs);
        GET DIAGNOSTICS n = ROW_COUNT;
    ELSE
        LOOP
            PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
            jobs := ARRAY(SELECT job FROM generate_series(5, 0, -1) states (one), LATERAL (
                SELECT ctid AS job FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND enqueued_at NOT BETWEEN coalesce(started, 'infinity') AND clock + 1
                ORDER BY state, queue, rank, at, id LIMIT most FOR UPDATE SKIP LOCKED) locked LIMIT most);
            EXIT WHEN jobs <> '{}';
            COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
            EXIT WHEN ARRAY(SELECT job FROM generate_series(5, 0, -1) states (one), LATERAL (
                SELECT ctid AS job FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND enqueued_at NOT BETWEEN coalesce(started, 'infinity') AND clock + 1
                ORDER BY state, queue, rank, at, id LIMIT 1 FOR UPDATE ) locked LIMIT 1) = '{}';
            COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
        END LOOP;
        SELECT array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO reported FROM tenure_jobs WHERE ctid = ANY (jobs);
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
        WITH deleted AS (DELETE FROM tenure_jobs WHERE ctid = ANY (jobs) RETURNING lock_key)
        SELECT count(*), array_agg(DISTINCT lock_key) INTO n, keys FROM deleted;
        WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
    END IF;
    IF n > 0 AND id_ IS NULL AND NOT is_failed THEN
        UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_ AND full_until > 0;
        UPDATE tenure_job_counts SET finished = finished + n WHERE app = app_ AND queue = queue_;
    END IF;
    reply := float8send(coalesce(started, clock)) || int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_drop_held_f55521e8(INOUT reply bytea, IN app_ text, IN source_ text, IN below bigint, IN ids text[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); jobs tid[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
    jobs := ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 6 AND source = source_ AND token < below
        AND (ids IS NULL OR array_position(ids, id) IS NOT NULL) ORDER BY state, queue, rank, at, id FOR UPDATE);
    keys := ARRAY(SELECT lock_key FROM tenure_jobs WHERE ctid = ANY (jobs) AND holds);
    DELETE FROM tenure_jobs WHERE ctid = ANY (jobs) AND replaced_numbers IS NULL;
    UPDATE tenure_jobs SET state = 7, at = replaced_numbers[1], enqueued_at = replaced_numbers[2],
        scheduled_at = replaced_numbers[3], rank = replaced_numbers[4], failures = replaced_numbers[5],
        crashes = replaced_numbers[6], queue = replaced_texts[1], message_id = replaced_texts[2],
        attempts = ARRAY(SELECT json_array_elements(replaced_texts[3]::json)), unique_key = NULL, holds = false,
        source = NULL, token = NULL, is_held_failed = NULL, replaced_numbers = NULL, replaced_texts = NULL
    WHERE ctid = ANY (jobs);
    WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
    reply := int8send((holder_ids IS NOT NULL)::integer);
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_enqueue_548b993c(location text, lines text, body bytea) RETURNS bytea
    LANGUAGE plpgsql
    AS $_$
DECLARE
    job text[] := string_to_array(lines, E'\t', ''); clock float8 := date_part('epoch', clock_timestamp());
    data bytea; line text; path text; existing text; reply bytea;
BEGIN
    IF location = concat(current_database(), '/', current_schema()) AND cardinality(job) = 17
        AND job[9] IS NULL
    THEN
        INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT job[13], job[2], job[14], job[11]::smallint, job[12]::smallint,
                clock + job[5]::float8, clock,
                coalesce(job[6]::float8, clock + job[5]::float8), coalesce(job[15], ''),
                job[16], job[7], job[8], job[9], body FROM tenure_job_queues WHERE app = job[13] AND name = job[14]
                AND full_until IS NULL AND capacity > job[10]::float8 AND NOT EXISTS (SELECT FROM tenure_job_meta WHERE format <> 1 OR id <> job[17]);
        IF FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    IF NOT starts_with(location, current_database() || '/') THEN
        RETURN 't';
    END IF;
    data := body;
    path := current_setting('search_path');
    location := substr(location, length(current_database()) + 2);
    PERFORM set_config('search_path', quote_ident(location), true) WHERE location <> '';
    FOREACH line IN ARRAY string_to_array(lines, E'\n') LOOP
        job := string_to_array(line, E'\t', '');
        reply := CASE WHEN EXISTS (SELECT FROM tenure_job_meta WHERE format <> 1 OR id <> job[17]) THEN 't'::bytea
            WHEN job[10] IS NOT NULL AND NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = job[13] AND name = job[14]
                AND full_until IS NULL AND capacity > job[10]::float8)
            THEN 'r' END;
        EXIT WHEN reply IS NOT NULL;
    END LOOP;
    FOREACH line IN ARRAY string_to_array(CASE WHEN reply IS NULL THEN lines ELSE '' END, E'\n') LOOP
        job := string_to_array(line, E'\t', '');
        body := substr(data, job[3]::integer, job[4]::integer);
        LOOP
            INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT job[13], job[2], job[14], job[11]::smallint, job[12]::smallint,
                clock + job[5]::float8, clock,
                coalesce(job[6]::float8, clock + job[5]::float8), coalesce(job[15], ''),
                job[16], job[7], job[8], job[9], body
            ON CONFLICT (app, queue, unique_key) WHERE unique_key IS NOT NULL DO NOTHING;
            EXIT WHEN FOUND;
            EXECUTE 'SELECT id FROM tenure_jobs WHERE app = $1 AND queue = $2 AND unique_key = $3 FOR KEY SHARE'
            INTO existing USING job[13], job[14], job[9];
            CONTINUE WHEN existing IS NULL;
            reply := coalesce(reply, '') || int8send(job[1]::bigint) || int8send(octet_length(existing)) || textsend(existing);
            EXIT;
        END LOOP;
    END LOOP;
    PERFORM set_config('search_path', path, true);
    RETURN reply;
END $_$;

CREATE PROCEDURE public.tenure_job_exchange_74bb6304(INOUT reply bytea, IN app_ text, IN me bigint, IN epoch_ bigint, IN ids text[], IN tokens bigint[], IN other_ids text[], IN other_tokens bigint[], IN other_delays double precision[], IN other_failures text[], IN other_results bytea[], IN other_keeps double precision[], IN queues text[], IN states bigint[], IN rooms bigint[], IN lows bigint[], IN highs bigint[], IN floors double precision[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); worker json; ended record; room bigint; is_paused boolean; most bigint; n bigint; budget bigint;
    freed text; is_reported boolean; success json; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    PERFORM pg_advisory_xact_lock(me);
    clock := date_part('epoch', clock_timestamp());
    SELECT name INTO worker FROM tenure_job_workers w WHERE app = app_ AND id = me AND epoch = epoch_ AND (w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid);
    IF NOT FOUND THEN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
        COMMIT;
        RETURN;
    END IF;
    success := format('{"worker": %s}', worker);
    IF ids IS NOT NULL THEN
        WITH done AS (
        UPDATE tenure_jobs SET state = 8, at = clock + (place - 1) * 1e-06::float8, owner = NULL,
            arguments = '', holds = false, result = NULL, attempts = attempts || success
        FROM (SELECT place, (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = claim.id AND runs = claim.runs)
            FROM unnest(ids, tokens) WITH ORDINALITY claim (id, runs, place) OFFSET 0) settled (place, version)
        WHERE ctid = version
        AND owner = me AND state + 0 = 3 RETURNING id, lock_key, entity)
        SELECT array_agg(lock_key) FILTER (WHERE lock_key IS NOT NULL), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO keys, reported
        FROM done WHERE lock_key IS NOT NULL OR entity IS NOT NULL;
    END IF;
    IF other_ids IS NOT NULL THEN
        FOR ended IN SELECT *, delay = 0 AND failure = '' AS is_returned, (failure = 'crash')::integer AS crash
            FROM unnest(other_ids, other_tokens, other_delays, other_failures, other_results, other_keeps)
                WITH ORDINALITY claim (id, runs, delay, failure, result, keep, place)
        LOOP
            UPDATE tenure_jobs SET owner = NULL, holds = holds AND ended.delay IS NOT NULL AND NOT is_cancelled,
                state = CASE WHEN ended.keep IS NOT NULL THEN 8 WHEN is_cancelled THEN 9
                    WHEN ended.delay IS NULL THEN 7
                    ELSE CASE WHEN clock + ended.delay > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes + ended.crash >= 2 THEN 2 ELSE 1 END END,
                at = CASE WHEN is_cancelled THEN clock WHEN ended.is_returned THEN at
                    ELSE clock + coalesce(ended.delay, 0) + (ended.place - 1) * 1e-06::float8 END,
                expires_at = clock + coalesce(ended.keep, CASE WHEN is_cancelled THEN 604800.0 END),
                result = ended.result,
                failures = failures + (ended.failure <> '')::integer - ended.crash, crashes = crashes + ended.crash,
                attempts = CASE WHEN ended.keep IS NOT NULL THEN attempts || success
                    WHEN ended.failure = '' THEN attempts
                    WHEN ended.crash = 1 THEN attempts[cardinality(attempts) - 8:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": true}',
            '{', worker, started_at::numeric, clock::numeric)::json
                    ELSE attempts[cardinality(attempts) - 8:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": false}',
            left(ended.failure, -1) || ', ', worker, started_at::numeric, clock::numeric)::json END
            WHERE app = app_ AND id = ended.id AND owner = me AND runs = ended.runs AND state + 0 = 3
            RETURNING CASE WHEN NOT holds THEN lock_key END, entity IS NOT NULL AND state >= 7
            INTO freed, is_reported;
            IF is_reported THEN
                reported := reported || ended.id;
            END IF;
            IF freed IS NOT NULL THEN
                keys := keys || freed;
            END IF;
        END LOOP;
    END IF;
    IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
    IF keys IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
        clock := date_part('epoch', clock_timestamp());
        WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        FOR i IN 1 .. coalesce(cardinality(holder_ids), 0) LOOP
            FOREACH n IN ARRAY array_positions(queues, holder_queues[i]) LOOP
                floors[n] := least(floors[n], holder_times[i]);
            END LOOP;
        END LOOP;
    END IF;
    reply := float8send(clock);
    FOR i IN 1 .. cardinality(queues) LOOP
        IF rooms[i] > 0 THEN
            SELECT paused, max_running INTO is_paused, most FROM tenure_job_queues
            WHERE app = app_ AND name = queues[i];
            room := CASE WHEN is_paused THEN 0 ELSE rooms[i] END;
            IF most IS NOT NULL THEN
                PERFORM pg_advisory_xact_lock('tenure_jobs'::regclass::oid::integer, hashtext(app_));
                SELECT least(room, most - count(*)) INTO room FROM (SELECT FROM tenure_jobs
                    WHERE app = app_ AND state = 3 AND queue = queues[i] ORDER BY state, queue, rank, at, id LIMIT most) running;
            END IF;
        END IF;
        budget := 67108864 - octet_length(reply);
        IF room > 0 AND budget > 0 THEN
            WITH claimed AS (
                UPDATE tenure_jobs SET state = 3, owner = me, runs = runs + 1, started_at = clock,
                    unique_key = NULL
                WHERE ctid = ANY (ARRAY(SELECT ctid FROM (
                    SELECT ctid, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS before FROM (
                        SELECT ctid, octet_length(arguments) AS size FROM tenure_jobs
                        WHERE app = app_ AND state = states[i] AND state < 7 AND queue = queues[i]
                            AND rank BETWEEN lows[i] AND highs[i] AND at >= floors[i]
                        ORDER BY state, queue, rank, at, id LIMIT room FOR UPDATE SKIP LOCKED) locked) sized
                    WHERE before < budget))
                RETURNING rank, at, scheduled_at, runs, failures, crashes, holds, arguments,
                    id || E'\n' || coalesce(module, '') || E'\n' || coalesce(headers, '')
                        || E'\n' || coalesce(encode(entity, 'escape'), '') AS names)
            SELECT room - count(*), reply || (int4send(count(*)::integer) || boolsend(room > count(*)) || boolsend(most IS NOT NULL)) || coalesce(string_agg(
                int2send(rank) || float8send(at) || float8send(scheduled_at) || int4send(runs)
                || int4send(failures) || int4send(crashes) || boolsend(holds) || int4send(octet_length(names))
                || int4send(octet_length(arguments)) || textsend(names) || arguments, ''), '')
            INTO room, reply FROM claimed;
        ELSE
            reply := reply || (int4send(0::integer) || boolsend(room > 0) || boolsend(most IS NOT NULL));
        END IF;
    END LOOP;
    IF holder_ids IS NOT NULL THEN
        SELECT reply || string_agg(int2send(state) || float8send(at) || int8send(octet_length(id)) || textsend(id) || int8send(octet_length(queue)) || textsend(queue), '')
        INTO reply FROM unnest(holder_ids, holder_queues, holder_states, holder_times) holder (id, queue, state, at);
    END IF;
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_find_2c1cb950(app_ text, id_ text, with_arguments boolean) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); j tenure_jobs; worker text; holder text;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    SELECT * INTO j FROM tenure_jobs WHERE app = app_ AND id = id_;
    IF NOT FOUND OR j.state = 6 OR j.expires_at <= clock THEN
        RETURN NULL;
    ELSIF NOT with_arguments THEN
        j.arguments := '';
    END IF;
    worker := coalesce(CASE j.state
            WHEN 3 THEN (
                SELECT format('{"worker": %s}', name) FROM tenure_job_workers WHERE app = app_ AND id = j.owner)
            WHEN 8 THEN j.attempts[cardinality(j.attempts)]::text END, '{}'); holder := coalesce(CASE WHEN j.lock_key IS NOT NULL AND j.state < 6 AND NOT j.holds
            THEN (SELECT CASE WHEN holds THEN id END FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END, '');
    RETURN float8send(clock) || float8send(coalesce(j.started_at, 'NaN')) || boolsend(j.is_cancelled)
            || int8send(octet_length(worker)) || textsend(worker) || int8send(octet_length(holder)) || textsend(holder) || int8send(coalesce(octet_length(j.result), 0))
            || coalesce(j.result, '') || float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments;
END $$;

CREATE FUNCTION public.tenure_job_get_be716bac(app_ text, queue_ text, id_ text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN (SELECT float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments FROM tenure_jobs j WHERE ctid = (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND state + 0 <> 6
        UNION ALL
        (SELECT ctid FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND queue = queue_
            AND state + 0 = 7 ORDER BY message_id)
        LIMIT 1));
END $$;

CREATE FUNCTION public.tenure_job_has_room_bfa43b3c(app_ text, queue_ text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); most bigint;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    SELECT capacity INTO most FROM tenure_job_queues
    WHERE app = app_ AND name = queue_ AND (full_until IS NOT NULL OR capacity <= 10000);
    IF NOT FOUND THEN
        RETURN int8send(1);
    END IF;
    RETURN int8send(((SELECT count(*) FROM generate_series(0, 5) states (one), LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_
            ORDER BY state, queue, rank, at, id LIMIT most) counted) < most)::integer);
END $$;

CREATE FUNCTION public.tenure_job_held_edfeaea3(app_ text, source_ text) RETURNS SETOF bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN QUERY SELECT float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((CASE WHEN is_held_failed THEN 7 ELSE CASE WHEN at > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes >= 2 THEN 2 ELSE 1 END END)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments || int8send(octet_length(source)) || textsend(source) || int8send(token)
    FROM (SELECT * FROM tenure_jobs WHERE app = app_ AND state = 6 AND (source = source_ OR source_ IS NULL) ORDER BY state, queue, rank, at, id) j;
END $$;

CREATE PROCEDURE public.tenure_job_hold_stored_58533af2(INOUT reply bytea, IN app_ text, IN queue_ text, IN most bigint, IN source_ text, IN token_ bigint, IN ttl double precision, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); job tid; jobs tid[]; j tenure_jobs; parts bytea[] := '{}'; size bigint := 0; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
    IF ARRAY(SELECT id FROM tenure_job_workers WHERE app = app_ AND beat_at > clock - ttl)
        && ARRAY(SELECT owner FROM tenure_jobs WHERE app = app_ AND state = 3 AND queue = queue_
            ORDER BY state, queue, rank, at, id) THEN
        most := 0;
    END IF;
    jobs := ARRAY(
        SELECT first.ctid FROM generate_series(0, 5) states (one), LATERAL (
            SELECT ctid, rank, at, id FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ ORDER BY state, queue, rank, at, id LIMIT most FOR NO KEY UPDATE) first
        ORDER BY rank, at, id
    ) || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ ORDER BY at, id LIMIT most FOR UPDATE);
    IF ARRAY(SELECT id FROM tenure_job_workers WHERE app = app_ AND beat_at > clock - ttl)
        && ARRAY(SELECT owner FROM tenure_jobs WHERE app = app_ AND state = 3 AND queue = queue_
            ORDER BY state, queue, rank, at, id) THEN
        jobs := '{}';
    END IF;
    FOREACH job IN ARRAY jobs LOOP
        EXIT WHEN cardinality(parts) >= most;
        SELECT * INTO STRICT j FROM tenure_jobs WHERE ctid = job;
        UPDATE tenure_jobs SET state = 6, owner = NULL, source = source_, token = token_,
            is_held_failed = state = 7 WHERE ctid = job;
        keys := keys || j.lock_key;
        parts := parts || (float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments);
            size := size + octet_length(j.arguments);
            EXIT WHEN size >= 16777216;
    END LOOP;
    WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
    reply := (SELECT string_agg(part, '') FROM unnest(parts) part);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_insert_8790e613(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN ranks bigint[], IN delays double precision[], IN times double precision[], IN secrets text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN entities bytea[], IN capacities bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); next record; current tenure_job_queues; room bigint; is_counted boolean; has_repeat boolean := false; began float8 := clock;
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
    reply := '';
    FOR next IN SELECT * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = next.name) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, next.name, coalesce(max(id), 0) + 1, clock, next.capacity, NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, next.name) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    END LOOP;
    FOR next IN
        SELECT *, lead(queue) OVER (ORDER BY queue COLLATE "C", place) IS DISTINCT FROM queue AS is_last
        FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, place)
        ORDER BY queue COLLATE "C", place
    LOOP
        IF EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id) THEN
            has_repeat := true;
        ELSE
            IF room IS NULL THEN
                PERFORM pg_advisory_xact_lock('tenure_job_queues'::regclass::oid::integer, hashtext(app_ || '/' || next.queue));
                SELECT * INTO current FROM tenure_job_queues WHERE app = app_ AND name = next.queue;
                IF NOT FOUND THEN
                    RAISE serialization_failure USING MESSAGE = 'the queue has just been deleted';
                END IF;
                clock := date_part('epoch', clock_timestamp());
                is_counted := (current.full_until BETWEEN clock AND clock + current.capacity * 3e-06)
                    IS NOT TRUE;
                room := 0;
                IF is_counted THEN
                    room := current.capacity - (SELECT count(*) FROM generate_series(0, 5) states (one), LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = next.queue
            ORDER BY state, queue, rank, at, id LIMIT current.capacity) counted);
                END IF;
            END IF;
            IF room > 0 THEN
                INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN delay > 0 THEN 0 WHEN lock_key IS NULL THEN 1 ELSE 4 END, rank,
            began + delay + (place - 1) * 1e-06::float8, began, coalesce(scheduled_at, began + delay), secret, arguments,
            module, headers, lock_key, entity, NULL
        FROM (VALUES (next.id, next.queue, next.rank, next.delay, next.scheduled_at, next.secret, next.arguments, next.module, next.headers, next.lock_key, next.entity, next.place)) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, place) WHERE true
        ON CONFLICT (app, id) DO NOTHING;
                room := room - FOUND::integer;
                has_repeat := has_repeat OR NOT FOUND;
            ELSIF NOT EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id) THEN
                reply := reply || int8send(next.place - 1);
            ELSE
                has_repeat := true;
            END IF;
        END IF;
        IF next.is_last AND room IS NOT NULL THEN
            current.full_until := CASE WHEN room > 0 OR current.capacity <= 100 THEN NULL
                WHEN current.capacity <= 10000 THEN 0
                ELSE clock + current.capacity * 3e-06 END;
            UPDATE tenure_job_queues SET full_until = current.full_until
            WHERE app = app_ AND name = next.queue AND is_counted AND full_until IS DISTINCT FROM current.full_until;
            room := NULL;
        END IF;
    END LOOP;
    IF has_repeat THEN
        UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
    END IF;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_join_af227d8d(INOUT reply bytea, IN app_ text, IN me bigint, IN epoch_ bigint, IN name_ text, IN queues_ text[], IN threads_ bigint, IN ids text[], IN tokens bigint[], IN ttl double precision, IN own_connections bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); returned bigint := 0; lost bytea; i integer; queue_ text; most bigint; room bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    PERFORM pg_advisory_xact_lock(me);
    clock := date_part('epoch', clock_timestamp());
    INSERT INTO tenure_job_workers AS w
    VALUES (app_, me, epoch_, clock, clock, clock, pg_postmaster_start_time(), 'tenure_job_workers'::regclass,
        threads_, name_::json, queues_)
    ON CONFLICT (app, id) DO UPDATE
    SET epoch = epoch_, server_started = excluded.server_started, table_id = excluded.table_id,
        healthy_since = CASE WHEN (w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid) THEN w.healthy_since ELSE clock END
    WHERE w.epoch <= epoch_;
    IF FOUND THEN
        WITH ended AS (
            UPDATE tenure_jobs SET state = 9, at = clock, expires_at = clock + 604800.0, is_cancelled = true,
            owner = NULL, holds = false, unique_key = NULL, attempts = attempts
            WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 3 AND owner = me ORDER BY state, queue, rank, at, id))
        AND owner = me AND runs IS DISTINCT FROM tokens[array_position(ids, id)] AND is_cancelled RETURNING id, lock_key, entity)
        SELECT keys || array_agg(lock_key), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO keys, reported FROM ended;
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
        UPDATE tenure_jobs SET state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END, owner = NULL WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 3 AND owner = me ORDER BY state, queue, rank, at, id))
        AND owner = me AND runs IS DISTINCT FROM tokens[array_position(ids, id)];
        GET DIAGNOSTICS returned = ROW_COUNT;
        IF keys IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
            WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        END IF;
        FOR i, queue_, most IN SELECT place, job.* FROM unnest(ids) WITH ORDINALITY claim (id, place), LATERAL (
                SELECT queue, (SELECT max_running FROM tenure_job_queues WHERE app = app_ AND name = queue)
                FROM tenure_jobs WHERE app = app_ AND id = claim.id LIMIT 1) job
            ORDER BY max_running IS NOT NULL, place
        LOOP
            IF most IS NOT NULL THEN
                room := 1;
                PERFORM pg_advisory_xact_lock('tenure_jobs'::regclass::oid::integer, hashtext(app_));
                SELECT least(room, most - count(*)) INTO room FROM (SELECT FROM tenure_jobs
                    WHERE app = app_ AND state = 3 AND queue = queue_ ORDER BY state, queue, rank, at, id LIMIT most) running;
                CONTINUE WHEN room < 1;
            END IF;
            UPDATE tenure_jobs SET state = 3, crashes = crashes - 1,
                attempts = attempts[:cardinality(attempts) - 1]
            WHERE app = app_ AND id = ids[i] AND owner = me AND runs = tokens[i] AND state <> 3;
        END LOOP;
    END IF;
    SELECT string_agg(int8send(octet_length(claim.id)) || textsend(claim.id), '') INTO lost FROM unnest(ids, tokens) claim (id, runs)
    WHERE (SELECT owner = me AND runs = claim.runs AND state = 3 FROM tenure_jobs
        WHERE app = app_ AND id = claim.id) IS NOT TRUE;
    SELECT int8send(returned + coalesce(cardinality(keys), 0)) || int8send(coalesce(sum(threads + own_connections), 0)::bigint)
        || int8send(current_setting('max_connections')::bigint) || coalesce(lost, '')
    INTO reply FROM tenure_job_workers WHERE beat_at > clock - ttl;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_leave_6a2ddd4a(INOUT reply bytea, IN app_ text, IN me bigint, IN finished_queues text[], IN amounts bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); returned bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[];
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
    PERFORM pg_advisory_xact_lock(me);
    clock := date_part('epoch', clock_timestamp());
    DELETE FROM tenure_job_workers WHERE app = app_ AND id = me;
    WITH ended AS (
            UPDATE tenure_jobs SET state = 9, at = clock, expires_at = clock + 604800.0, is_cancelled = true,
            owner = NULL, holds = false, unique_key = NULL, attempts = attempts
            WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 3 AND owner = me ORDER BY state, queue, rank, at, id))
        AND owner = me AND is_cancelled RETURNING id, lock_key, entity)
        SELECT keys || array_agg(lock_key), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO keys, reported FROM ended;
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '',
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
    UPDATE tenure_jobs SET state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END, owner = NULL WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 3 AND owner = me ORDER BY state, queue, rank, at, id))
        AND owner = me;
    GET DIAGNOSTICS returned = ROW_COUNT;
    IF keys IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
            WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        END IF;
    FOR i IN 1 .. cardinality(finished_queues) LOOP
        UPDATE tenure_job_counts SET finished = finished + amounts[i] WHERE app = app_ AND queue = finished_queues[i];
    END LOOP;
    reply := int8send(returned + coalesce(cardinality(keys), 0));
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_newest_4b6b0811(app_ text, name_ text, states bigint[], causes bigint[], most bigint, after_time double precision, after_at double precision, after_id text, below_at double precision, below_id text) RETURNS SETOF bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); j tenure_jobs; worker text; holder text; queue_ text; one bigint; rank_ integer; due float8; job tid; jobs tid[] := '{}';
    size bigint := 0;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    FOR queue_ IN SELECT name FROM tenure_job_queues WHERE app = app_ AND (name = name_ OR name_ IS NULL) LOOP
        FOREACH one IN ARRAY states LOOP
            IF one = 7 THEN
                jobs := jobs || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ AND (at, id) < (below_at, below_id)
                    ORDER BY at DESC, id DESC LIMIT most);
            ELSIF one > 7 THEN
                jobs := jobs || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = one AND queue = queue_ AND expires_at IS NOT NULL AND expires_at > clock AND (at, id) < (below_at, below_id)
                    ORDER BY at DESC, id DESC LIMIT most);
            ELSE
                rank_ := -32769;
                due := CASE WHEN one = 0 THEN clock ELSE 'infinity' END;
                LOOP
                    SELECT rank INTO rank_ FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank > rank_ ORDER BY state, queue, rank, at, id LIMIT 1;
                    EXIT WHEN NOT FOUND;
                    jobs := jobs || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank = rank_ AND at <= least(due, below_at)
                        AND (at < below_at OR id < below_id) ORDER BY at DESC, id DESC LIMIT most);
                END LOOP;
            END IF;
        END LOOP;
        FOREACH one IN ARRAY causes LOOP
            jobs := jobs || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 0 AND queue = queue_ AND at > clock AND (CASE WHEN result IS NOT NULL THEN 2 WHEN failures + crashes > 0 THEN 1 ELSE 0 END) = one
                AND (enqueued_at, at, id) < (after_time, after_at, after_id)
                ORDER BY enqueued_at DESC, at DESC, id DESC LIMIT most);
        END LOOP;
    END LOOP;
    IF 8 = ANY (states) THEN
        jobs := jobs || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 8 AND expires_at IS NULL AND (queue = name_ OR name_ IS NULL)
            AND at <= below_at AND (at < below_at OR id < below_id)
            ORDER BY expires_at DESC, at DESC FETCH FIRST (most) ROWS WITH TIES);
    END IF;
    FOR job IN SELECT ctid FROM tenure_jobs WHERE ctid = ANY (jobs)
        ORDER BY CASE WHEN state = 0 AND at > clock THEN enqueued_at ELSE at END DESC, at DESC, id DESC
        LIMIT most
    LOOP
        SELECT * INTO j FROM tenure_jobs WHERE ctid = job;
        IF j.state = 8 THEN
            j.result := NULL;
        END IF;
        worker := coalesce(CASE j.state
            WHEN 3 THEN (
                SELECT format('{"worker": %s}', name) FROM tenure_job_workers WHERE app = app_ AND id = j.owner)
            WHEN 8 THEN j.attempts[cardinality(j.attempts)]::text END, '{}'); holder := coalesce(CASE WHEN j.lock_key IS NOT NULL AND j.state < 6 AND NOT j.holds
            THEN (SELECT CASE WHEN holds THEN id END FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END, '');
        RETURN NEXT float8send(clock) || float8send(coalesce(j.started_at, 'NaN')) || boolsend(j.is_cancelled)
            || int8send(octet_length(worker)) || textsend(worker) || int8send(octet_length(holder)) || textsend(holder) || int8send(coalesce(octet_length(j.result), 0))
            || coalesce(j.result, '') || float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments;
        size := size + octet_length(j.arguments);
        EXIT WHEN size >= 16777216;
    END LOOP;
END $$;

CREATE FUNCTION public.tenure_job_now_2b9f7ebd(app_ text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;RETURN int8send((clock * 1e6)::bigint);
END $$;

CREATE FUNCTION public.tenure_job_overview_88c36a13(app_ text, name_ text, with_counts boolean, ttl double precision) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); current tenure_job_queues; queue_ text; one bigint; rank_ integer; due float8; first float8; declined bigint;
    fields jsonb; records jsonb[] := '{}';
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    FOR current IN SELECT * FROM tenure_job_queues WHERE app = app_ AND (name = name_ OR name_ IS NULL) LOOP
        queue_ := current.name;
        one := 3;
        fields := jsonb_build_object('name', queue_, 'is_paused', current.paused, 'max_running', current.max_running,
            'running', (SELECT count(*) FROM (SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ ORDER BY rank, at) sorted));
        IF with_counts THEN
            SELECT count(*), min(scheduled_at) INTO declined, first
            FROM (SELECT scheduled_at FROM tenure_jobs WHERE app = app_ AND state = 0 AND queue = queue_ AND at > clock AND (CASE WHEN result IS NOT NULL THEN 2 WHEN failures + crashes > 0 THEN 1 ELSE 0 END) = 2 ORDER BY enqueued_at) sorted;
            FOREACH one IN ARRAY ARRAY[1, 2, 4, 5] LOOP
                rank_ := -32769;
                LOOP
                    SELECT rank, at INTO rank_, due FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank > rank_ ORDER BY state, queue, rank, at, id LIMIT 1;
                    EXIT WHEN NOT FOUND;
                    first := least(first, due);
                END LOOP;
            END LOOP;
            one := 0;
            fields := fields || jsonb_build_object(
                'scheduled', (SELECT count(*) FROM (SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ ORDER BY rank, at) sorted));
            one := 9;
            fields := fields || jsonb_build_object('overdue', declined, 'wait', (clock - first)::numeric,
                'retrying', (SELECT count(*) FROM (SELECT FROM tenure_jobs WHERE app = app_ AND state = 0 AND queue = queue_ AND at > clock AND (CASE WHEN result IS NOT NULL THEN 2 WHEN failures + crashes > 0 THEN 1 ELSE 0 END) = 1 ORDER BY enqueued_at) sorted),
                'recent_failures', (SELECT count(*) FROM (
                    SELECT FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ AND at > clock - 60.0 ORDER BY at DESC, id DESC) sorted),
                'cancelled', (SELECT count(*) FROM (SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND queue = queue_ AND expires_at IS NOT NULL AND expires_at > clock ORDER BY at DESC, id DESC) sorted));
            one := 8;
            fields := fields || jsonb_build_object(
                'succeeded', (SELECT count(*) FROM (SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND queue = queue_ AND expires_at IS NOT NULL AND expires_at > clock ORDER BY at DESC, id DESC) sorted),
                'mean_duration', (SELECT avg(at - started_at)::numeric FROM (
                    SELECT at, started_at FROM tenure_jobs WHERE app = app_ AND state = one AND queue = queue_ AND expires_at IS NOT NULL AND expires_at > clock ORDER BY at DESC, id DESC LIMIT 1000) sample));
        END IF;
        records := records || fields;
    END LOOP;
    RETURN textsend(json_build_array(records, ARRAY(SELECT json_build_array(id, name, joined_at::numeric, beat_at::numeric, queues)
        FROM tenure_job_workers WHERE app = app_ AND beat_at > clock - ttl ORDER BY joined_at, id),
        ARRAY(SELECT json_build_array(queue, count(*), (clock - min(at))::numeric) FROM (
            SELECT queue, at FROM tenure_jobs WHERE app = app_ AND with_counts AND state = 0 AND expires_at IS NULL AND at <= clock
            ORDER BY state, expires_at, at) overdue GROUP BY queue),
        ARRAY(SELECT json_build_array(queue, count(*), avg(at - started_at)::numeric) FROM (
            SELECT queue, at, started_at FROM tenure_jobs WHERE app = app_ AND state = 8 AND expires_at IS NULL AND with_counts ORDER BY state, expires_at, at) done GROUP BY queue)
    )::text);
END $$;

CREATE FUNCTION public.tenure_job_page_b54ba024(app_ text, queue_ text, one bigint, most bigint, after_rank bigint, after_at double precision, after_id text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); j tenure_jobs; parts bytea[] := '{}'; size bigint := 0;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    IF one = 7 THEN
        FOR j IN SELECT * FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ AND (at, id) > (after_at, after_id) ORDER BY at, id LIMIT most LOOP
            parts := parts || (float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments);
            size := size + octet_length(j.arguments);
            EXIT WHEN size >= 16777216;
        END LOOP;
    ELSIF one < 6 THEN
        FOR j IN SELECT * FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND (rank, at, id) > (after_rank, after_at, after_id)
            ORDER BY state, queue, rank, at, id LIMIT most
        LOOP
            parts := parts || (float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(j.unique_key, ''))) || textsend(coalesce(j.unique_key, '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments);
            size := size + octet_length(j.arguments);
            EXIT WHEN size >= 16777216;
        END LOOP;
    END IF;
    RETURN (SELECT string_agg(part, '') FROM unnest(parts) part);
END $$;

CREATE PROCEDURE public.tenure_job_pause_4efcb6b6(INOUT reply bytea, IN app_ text, IN queue_ text, IN capacity_ bigint, IN is_paused boolean, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); 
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
    IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = queue_) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, queue_, coalesce(max(id), 0) + 1, clock, capacity_, NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, queue_) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    UPDATE tenure_job_queues SET paused = is_paused WHERE app = app_ AND name = queue_;
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_queue_ids_e68e55f2(app_ text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN (SELECT string_agg(int8send(octet_length(name)) || textsend(name) || int8send(id), '') FROM tenure_job_queues WHERE app = app_);
END $$;

CREATE FUNCTION public.tenure_job_queue_of_failed_b2ca745a(app_ text, id_ text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    RETURN (SELECT int8send(octet_length(queue)) || textsend(queue) FROM (
        SELECT queue FROM tenure_jobs WHERE app = app_ AND id = id_ AND state + 0 = 7 UNION ALL
        (SELECT queue FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND state + 0 = 7
            ORDER BY message_id)
    ) matches LIMIT 1);
END $$;

CREATE FUNCTION public.tenure_job_queues_f98a4264(app_ text, name_ text, ttl double precision) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); current tenure_job_queues; queue_ text; counts record; failed record; totals record; records json[] := '{}';
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    FOR current IN SELECT * FROM tenure_job_queues WHERE app = app_ AND (name = name_ OR name_ IS NULL) LOOP
        queue_ := current.name;
        SELECT coalesce(sum(n) FILTER (WHERE one NOT IN (0, 3)), 0) AS waiting,
            coalesce(sum(n) FILTER (WHERE one = 0), 0) AS scheduled,
            coalesce(sum(n) FILTER (WHERE one = 3), 0) AS running,
            coalesce(round(sum(n * (SELECT avg(octet_length(arguments)) FROM (
                SELECT arguments FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank = ranks.rank ORDER BY state, queue, rank, at, id LIMIT 1000) sample))), 0)
                AS size,
            clock - min((SELECT CASE WHEN one <> 0 OR at <= clock THEN least(at, clock) END
                FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank = ranks.rank ORDER BY state, queue, rank, at, id LIMIT 1)) AS oldest
        INTO counts FROM generate_series(0, 5) states (one), LATERAL (
            SELECT rank, count(*) AS n FROM (SELECT rank FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ ORDER BY rank, at) sorted
            GROUP BY rank) ranks;
        SELECT count(*) AS n, clock - min(least(at, clock)) AS oldest INTO failed
        FROM (SELECT at FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ ORDER BY at, id) sorted;
        SELECT finished, dropped INTO totals FROM tenure_job_counts WHERE app = app_ AND queue = queue_;
        records := records || json_build_object(
            'name', queue_, 'id', current.id, 'age', greatest(clock - current.created_at, 0)::numeric,
            'capacity', current.capacity,
            'max_running', current.max_running, 'max_failed', current.max_failed, 'settings', current.settings,
            'waiting', counts.waiting, 'scheduled', counts.scheduled, 'running', counts.running, 'size', counts.size,
            'oldest', counts.oldest::numeric, 'failed', failed.n, 'oldest_failed', failed.oldest::numeric,
            'finished', coalesce(totals.finished, 0), 'dropped', coalesce(totals.dropped, 0));
    END LOOP;
    RETURN textsend(json_build_array(records, ARRAY(SELECT json_build_array(id, name, joined_at::numeric, beat_at::numeric, queues)
        FROM tenure_job_workers WHERE app = app_ AND beat_at > clock - ttl ORDER BY joined_at, id))::text);
END $$;

CREATE PROCEDURE public.tenure_job_release_held_22d62658(INOUT reply bytea, IN app_ text, IN ids text[], IN token_ bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); id_ text;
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
    FOREACH id_ IN ARRAY ids LOOP
        UPDATE tenure_jobs SET state = CASE WHEN is_held_failed THEN 7 ELSE CASE WHEN at > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes >= 2 THEN 2 ELSE 1 END END, source = NULL, token = NULL, is_held_failed = NULL, replaced_numbers = NULL, replaced_texts = NULL
        WHERE app = app_ AND id = id_ AND state + 0 = 6 AND token = coalesce(token_, token);
    END LOOP;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_reserve_0e17e4f8(INOUT reply bytea, IN app_ text, IN names text[], IN capacities bigint[], IN amounts bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); next record; current tenure_job_queues; room bigint; is_counted boolean; refused text := '';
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
    FOR i IN 1 .. cardinality(names) LOOP
        IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = names[i]) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, names[i], coalesce(max(id), 0) + 1, clock, capacities[i], NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, names[i]) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    END LOOP;
    FOR next IN SELECT * FROM unnest(names, amounts) wanted (queue, n) WHERE n > 0 LOOP
        PERFORM pg_advisory_xact_lock('tenure_job_queues'::regclass::oid::integer, hashtext(app_ || '/' || next.queue));
                SELECT * INTO current FROM tenure_job_queues WHERE app = app_ AND name = next.queue;
                IF NOT FOUND THEN
                    RAISE serialization_failure USING MESSAGE = 'the queue has just been deleted';
                END IF;
                clock := date_part('epoch', clock_timestamp());
                is_counted := (current.full_until BETWEEN clock AND clock + current.capacity * 3e-06)
                    IS NOT TRUE;
        room := 0;
        IF is_counted THEN
            room := current.capacity - (SELECT count(*) FROM generate_series(0, 5) states (one), LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = next.queue
            ORDER BY state, queue, rank, at, id LIMIT current.capacity) counted);
        END IF;
        current.full_until := CASE WHEN room > 0 OR current.capacity <= 100 THEN NULL
                WHEN current.capacity <= 10000 THEN 0
                ELSE clock + current.capacity * 3e-06 END;
            UPDATE tenure_job_queues SET full_until = current.full_until
            WHERE app = app_ AND name = next.queue AND is_counted AND full_until IS DISTINCT FROM current.full_until;
        IF room < next.n THEN
            refused := next.queue;
            EXIT;
        END IF;
    END LOOP;
    SELECT convert_to(json_build_array(current_database(), current_schema(), id, refused)::text, 'UTF8') INTO reply
    FROM tenure_job_meta;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_retry_927a94a4(INOUT reply bytea, IN app_ text, IN queue_ text, IN id_ text, IN started double precision, IN room bigint, IN most bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); n bigint := 0; job tid;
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
    IF id_ IS NOT NULL THEN
        UPDATE tenure_jobs SET state = CASE WHEN lock_key IS NULL THEN 1 ELSE 4 END,
            rank = 0, failures = 0, crashes = 0, at = clock WHERE ctid = (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND state + 0 = 7
        UNION ALL
        (SELECT ctid FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND queue = queue_
            AND state + 0 = 7 ORDER BY message_id)
        LIMIT 1) AND state + 0 = 7;
        n := FOUND::integer;
    ELSE
        IF started IS NULL THEN
            PERFORM pg_advisory_xact_lock('tenure_job_queues'::regclass::oid::integer, hashtext(app_ || '/' || queue_));
            SELECT capacity INTO room FROM tenure_job_queues WHERE app = app_ AND name = queue_;
            room := greatest(room - (SELECT count(*) FROM generate_series(0, 5) states (one), LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_
            ORDER BY state, queue, rank, at, id LIMIT coalesce(room, 0)) counted), 0);
        END IF;
        FOR job IN SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ AND at NOT BETWEEN coalesce(started, 'infinity') AND clock + 1
            ORDER BY at, id LIMIT least(room, most) FOR UPDATE
        LOOP
            UPDATE tenure_jobs SET state = CASE WHEN lock_key IS NULL THEN 1 ELSE 4 END,
            rank = 0, failures = 0, crashes = 0, at = clock + n * 1e-06::float8 WHERE ctid = job;
            n := n + FOUND::integer;
        END LOOP;
        IF n = room AND n > 0 THEN
            UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_;
        END IF;
    END IF;
    reply := float8send(coalesce(started, clock)) || int8send(coalesce(room - n, 0)) || int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_survey_43cb1b60(INOUT reply bytea, IN app_ text, IN looked double precision, IN since double precision, IN queues text[], IN lows bigint[], IN highs bigint[], IN floors double precision[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); due float8; promoted bigint := 0; visited bigint; head record; last text := ''; heads bytea[] := '{}';
    incoming float8; is_urgent boolean := false; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[]; holder_times float8[]; jobs tid[]; reached float8; seen bigint := 0;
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
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass);
    SELECT at INTO due FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL AND at >= since ORDER BY state, expires_at, at LIMIT 1;
    IF due <= clock THEN
        visited := visited - (pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass));
        settings := set_config('synchronous_commit', 'off', true);
        UPDATE tenure_jobs SET state = CASE WHEN at > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL AND at >= since AND at BETWEEN due AND clock ORDER BY state, expires_at, at LIMIT 1000
            FOR NO KEY UPDATE SKIP LOCKED));
        GET DIAGNOSTICS promoted = ROW_COUNT;
        SELECT at INTO due FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL AND at >= since AND at >= due ORDER BY state, expires_at, at LIMIT 1;
        visited := visited + pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass);
    END IF;
    SELECT at INTO incoming FROM tenure_jobs WHERE app = app_ AND state = 4 AND expires_at IS NULL AND at >= since ORDER BY state, expires_at, at LIMIT 1;
    IF FOUND THEN
        visited := visited - (pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass));
        IF promoted > 0 THEN
            COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
        END IF;
        settings := set_config('synchronous_commit', 'off', true);
        PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
        SELECT array_agg(ctid), array_agg(DISTINCT lock_key), max(at) INTO jobs, keys, reached
        FROM (SELECT ctid, lock_key, at FROM tenure_jobs WHERE app = app_ AND state = 4 AND expires_at IS NULL AND at >= incoming ORDER BY state, expires_at, at LIMIT 1000) oldest;
        IF cardinality(jobs) = 1000 AND cardinality(keys) < 500 THEN
            SELECT keys || array_agg(lock_key), coalesce(sum(n), 0), CASE WHEN count(*) = 1000 THEN max(first)
                WHEN sum(n) = 50000 THEN max(latest) ELSE clock - 0.1 END
            INTO keys, seen, looked FROM (
                SELECT lock_key, min(at) AS first, max(at) AS latest, count(*) AS n FROM (
                    SELECT lock_key, at FROM tenure_jobs WHERE app = app_ AND state = 4 AND expires_at IS NULL AND at >= greatest(reached, looked)
                    ORDER BY state, expires_at, at LIMIT 50000) ahead
                GROUP BY lock_key ORDER BY first LIMIT 1000) others;
        END IF;
        WITH holders AS (
            UPDATE tenure_jobs SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT (SELECT CASE WHEN NOT holds AND (state <> 0 OR at <= clock) THEN ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1)
                FROM unnest(keys) key))
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        UPDATE tenure_jobs SET state = 5 WHERE ctid = ANY (jobs);
        is_urgent := holder_ids IS NOT NULL OR seen = 50000;
        SELECT at INTO incoming FROM tenure_jobs WHERE app = app_ AND state = 4 AND expires_at IS NULL AND at >= incoming ORDER BY state, expires_at, at LIMIT 1;
        visited := visited + pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass);
    END IF;
    FOR i IN 1 .. coalesce(cardinality(queues), 0) LOOP
        CONTINUE WHEN queues[i] = last;
        SELECT state, queue, rank, at INTO head FROM tenure_jobs
        WHERE app = app_ AND state = 1 AND queue = queues[i] AND rank BETWEEN lows[i] AND highs[i]
            AND at >= floors[i] ORDER BY state, queue, rank, at, id LIMIT 1;
        CONTINUE WHEN NOT FOUND;
        heads := heads || (int2send(head.state) || int2send(head.rank) || float8send(head.at) || int8send(octet_length(head.queue)) || textsend(head.queue));
        last := head.queue;
    END LOOP;
    FOR one IN CASE WHEN queues IS NULL THEN 1 ELSE 2 END .. 2 LOOP
        last := '';
        LOOP
            SELECT state, queue, rank, at INTO head FROM tenure_jobs
            WHERE app = app_ AND state = one AND state < 7 AND queue > last ORDER BY state, queue, rank, at, id LIMIT 1;
            EXIT WHEN NOT FOUND;
            heads := heads || (int2send(head.state) || int2send(head.rank) || float8send(head.at) || int8send(octet_length(head.queue)) || textsend(head.queue));
            last := head.queue;
        END LOOP;
    END LOOP;
    reply := float8send(clock) || float8send(coalesce(due, 'infinity')) || int8send(promoted)
        || int8send(pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass) - visited - cardinality(heads))
        || float8send(coalesce(incoming, 'infinity')) || float8send(looked) || boolsend(is_urgent);
    IF cardinality(heads) > 0 THEN
        SELECT reply || string_agg(part, '') INTO reply FROM unnest(heads) part;
    END IF;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_keep_alive_1(INOUT result bytea, IN ids bigint[], IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; lease_id bigint; seconds bigint;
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
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    result := '';
    FOREACH lease_id IN ARRAY ids LOOP
        UPDATE tenure_leases SET deadline = date_part('epoch', clock_timestamp()) + ttl WHERE id = lease_id RETURNING ttl INTO seconds;
        result := result || int8send(coalesce(seconds, 0));
    END LOOP;
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_list_payloads_1(lease_id bigint, prefix bytea, with_names boolean) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; 
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    RETURN (SELECT int8send(count(*)) || int8send(coalesce(sum(size), 0)::bigint)
        || coalesce(string_agg(int8send(octet_length(name)) || name, '') FILTER (WHERE with_names), '')
        FROM tenure_payloads WHERE owner = (SELECT owner FROM tenure_leases WHERE id = lease_id) AND name >= prefix AND name < prefix || '\xff'::bytea);
END $$;

CREATE FUNCTION public.tenure_page_1(start bytea, stop bytea, first bytea, most bigint, keys_only boolean, at bigint, head bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE items bytea; n bigint; matching bigint; lookahead bigint := nullif(least(most, 1e18), 0) + 1;
BEGIN
    SELECT count(*), string_agg(int8send(v.create_revision) || int8send(v.revision) || int8send(v.version) || int8send(v.lease) || int8send(octet_length(v.key)) || int8send(octet_length(CASE WHEN keys_only THEN ''::bytea ELSE v.value END)) || v.key || CASE WHEN keys_only THEN ''::bytea ELSE v.value END, '' ORDER BY v.key)
        FILTER (WHERE place <= most OR most = 0)
    INTO n, items FROM (SELECT *, row_number() OVER (ORDER BY key) AS place FROM (
        (SELECT v.* FROM tenure_live l, LATERAL (SELECT * FROM tenure_log v WHERE v.key = l.key AND v.revision <= at ORDER BY v.revision DESC LIMIT 1) v
            WHERE l.key >= first AND l.key < stop AND v.version > 0 ORDER BY l.key LIMIT lookahead)
        UNION ALL
        SELECT v.* FROM (SELECT DISTINCT key FROM (
            SELECT key FROM tenure_log WHERE seq > 0 AND revision > at AND at < head ORDER BY revision, seq OFFSET 0) later
        WHERE key >= start AND key < stop) c, LATERAL (SELECT * FROM tenure_log v WHERE v.key = c.key AND v.revision <= at ORDER BY v.revision DESC LIMIT 1) v
        WHERE c.key >= first AND v.version > 0 AND (SELECT v.version FROM tenure_log v WHERE v.key = c.key ORDER BY v.revision DESC LIMIT 1) = 0
        ORDER BY key LIMIT lookahead) merged) v;
    matching := n;
    IF n = lookahead OR first > start THEN
        SELECT (SELECT count(*) FROM tenure_live WHERE key >= start AND key < stop) + coalesce(sum(
            coalesce((SELECT v.version > 0 FROM tenure_log v WHERE v.key = c.key AND v.revision <= at ORDER BY v.revision DESC LIMIT 1), false)::integer
            - (SELECT v.version > 0 FROM tenure_log v WHERE v.key = c.key ORDER BY v.revision DESC LIMIT 1)::integer), 0)
        INTO matching FROM (SELECT DISTINCT key FROM (
            SELECT key FROM tenure_log WHERE seq > 0 AND revision > at AND at < head ORDER BY revision, seq OFFSET 0) later
        WHERE key >= start AND key < stop) c;
    END IF;
    RETURN int8send(at) || int8send(matching) || int8send(coalesce(n = lookahead, false)::integer) || int8send(least(n, nullif(most, 0)))
        || coalesce(items, '');
END $$;

CREATE PROCEDURE public.tenure_put_payloads_1(INOUT result bytea, IN lease_id bigint, IN names bytea[], IN sizes bigint[], IN data bytea[], IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; lease_owner bigint;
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
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    lease_owner := (SELECT owner FROM tenure_leases WHERE id = lease_id);
    IF lease_owner IS NOT NULL THEN
        INSERT INTO tenure_payloads SELECT lease_owner, unnest(sizes), unnest(names), unnest(data)
        ON CONFLICT (owner, name) DO UPDATE SET size = excluded.size, value = excluded.value;
    END IF;
    result := int8send((lease_owner IS NOT NULL)::integer);
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_range_1(start bytea, stop bytea, first bytea, most bigint, keys_only boolean, at bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; 
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    at := coalesce(nullif(at, 0), head);
    IF at > head OR (at < epoch AND EXISTS (SELECT previous FROM (SELECT previous FROM tenure_epochs WHERE revision > at ORDER BY revision LIMIT 1) following WHERE previous < at)) THEN
        RETURN int8send(2) || int8send(0);
    ELSIF at < head AND at < coalesce((SELECT max(revision) FROM tenure_floors), 0) THEN
        RETURN int8send(1) || int8send(coalesce((SELECT max(revision) FROM tenure_floors), 0));
    END IF;
    RETURN int8send(0) || int8send(head) || tenure_page_1(start, stop, first, most, keys_only, at, head);
END $$;

CREATE FUNCTION public.tenure_read_transactions_1(sizes bigint[], kinds bigint[], keys bytea[], numbers bigint[], data bytea[]) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; next integer := 1; first integer; last integer; sign integer; holds boolean;
    known_lease bigint := 0; missing bigint; revision_ bigint; position bigint; n bigint; item bytea;
    old_created bigint; old_revision bigint; old_version bigint; old_lease bigint; old_size bigint;
    answers bytea[]; results bytea[] := '{}';
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    FOR t IN 1 .. cardinality(sizes) BY 3 LOOP
        holds := true;
        FOR i IN next .. next + sizes[t] - 1 LOOP
            SELECT CASE kinds[i] / 4 WHEN 0 THEN btint8cmp(create_revision, numbers[i])
                WHEN 1 THEN btint8cmp(revision, numbers[i]) WHEN 2 THEN btint8cmp(version, numbers[i])
                WHEN 3 THEN btint8cmp(lease, numbers[i]) ELSE byteacmp(value, data[i]) END
            INTO sign FROM (SELECT * FROM tenure_log v WHERE v.key = keys[i] ORDER BY v.revision DESC LIMIT 1) v WHERE version > 0;
            IF NOT FOUND AND kinds[i] / 4 < 4 THEN
                sign := btint8cmp(0, numbers[i]);
            END IF;
            holds := coalesce(CASE kinds[i] % 4 WHEN 0 THEN sign = 0 WHEN 1 THEN sign <> 0 WHEN 2 THEN sign < 0
                ELSE sign > 0 END, false);
            EXIT WHEN NOT holds;
        END LOOP;
        first := next + sizes[t] + CASE WHEN holds THEN 0 ELSE sizes[t + 1] END;
        last := first + sizes[t + CASE WHEN holds THEN 1 ELSE 2 END] - 1;
        next := next + sizes[t] + sizes[t + 1] + sizes[t + 2];
        missing := 0;
        FOR i IN first .. last LOOP
            CONTINUE WHEN kinds[i] <> 0 OR numbers[i] IN (0, known_lease);
            PERFORM FROM tenure_leases WHERE id = numbers[i];
            IF NOT FOUND THEN
                missing := numbers[i];
                EXIT;
            END IF;
            known_lease := numbers[i];
        END LOOP;
        IF missing > 0 THEN
            results := results || int8send(-missing);
            CONTINUE;
        END IF;
        revision_ := head + 1;
        position := 0;
        answers := '{}';
        FOR i IN first .. last LOOP
            IF kinds[i] IN (0, 1) THEN
                SELECT create_revision, revision, version, lease, octet_length(value)
                INTO old_created, old_revision, old_version, old_lease, old_size
                FROM (SELECT * FROM tenure_log v WHERE v.key = keys[i] ORDER BY v.revision DESC LIMIT 1) v WHERE version > 0;
                IF kinds[i] = 1 THEN
                    answers := answers || int8send(FOUND::integer);
                    CONTINUE WHEN NOT FOUND;
                    DELETE FROM tenure_live WHERE key = keys[i];
                ELSIF NOT FOUND THEN
                    INSERT INTO tenure_live VALUES (keys[i], numbers[i]);
                ELSIF old_lease <> numbers[i] THEN
                    UPDATE tenure_live SET lease = numbers[i] WHERE key = keys[i];
                END IF;
                position := position + 1;
                total := total + coalesce(old_size, 0);
                INSERT INTO tenure_log VALUES (revision_,
                    CASE kinds[i] WHEN 0 THEN coalesce(old_created, revision_) ELSE 0 END,
                    CASE kinds[i] WHEN 0 THEN coalesce(old_version, 0) + 1 ELSE 0 END,
                    numbers[i], old_revision, total + 6144, position, keys[i], data[i]);
            ELSIF kinds[i] = 2 THEN
                WITH gone AS (DELETE FROM tenure_live WHERE key >= keys[i] AND key < keys[i] || '\xff'::bytea RETURNING key), added AS (
            INSERT INTO tenure_log
            SELECT revision_, 0, 0, 0, v.revision,
                total + 6144 + sum(v.size) OVER keys, position + row_number() OVER keys, gone.key, ''
            FROM gone, LATERAL (SELECT v.revision, octet_length(v.value) AS size FROM tenure_log v WHERE v.key = gone.key ORDER BY v.revision DESC LIMIT 1) v
            WINDOW keys AS (ORDER BY gone.key) RETURNING weight)
        SELECT count(*), coalesce(max(weight) - 6144, total) INTO n, total FROM added;
        position := position + n;
                answers := answers || int8send(n);
            ELSIF kinds[i] = 3 THEN
                SELECT int8send(v.create_revision) || int8send(v.revision) || int8send(v.version) || int8send(v.lease) || int8send(octet_length(v.key)) || int8send(octet_length(v.value)) || v.key || v.value INTO item FROM (SELECT * FROM tenure_log v WHERE v.key = keys[i] ORDER BY v.revision DESC LIMIT 1) v WHERE version > 0;
                answers := answers || (int8send(FOUND::integer) || coalesce(item, ''));
            ELSE
                answers := answers || tenure_page_1(keys[i], keys[i] || '\xff'::bytea, keys[i], numbers[i], kinds[i] = 5,
                    head + sign(position)::bigint, 0);
            END IF;
        END LOOP;
        IF position > 0 THEN
            head := revision_;
            total := total + 6144;
        END IF;
        results := results || (int8send(holds::integer) || int8send(head)) || answers;
    END LOOP;
    SELECT string_agg(part, '') INTO item FROM unnest(results) part;
    RETURN item;
END $$;

CREATE FUNCTION public.tenure_revocable_1(lease_id bigint, due double precision) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; 
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    RETURN (SELECT coalesce(string_agg(int8send(id) || int8send(keys), '' ORDER BY id), '') FROM (
        SELECT id FROM tenure_leases WHERE id = lease_id UNION ALL
        (SELECT id FROM tenure_leases WHERE lease_id = 0 AND deadline <= due ORDER BY deadline LIMIT 100)) chosen,
        LATERAL (SELECT count(*) AS keys FROM tenure_live WHERE lease = id AND lease <> 0) counted);
END $$;

CREATE PROCEDURE public.tenure_revoke_1(INOUT result bytea, IN ids bigint[], IN due double precision, IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; lease_id bigint; revision_ bigint; position bigint; n bigint; revoked bigint := 0; before bigint;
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
    PERFORM pg_advisory_xact_lock(1415933557, 'tenure_store'::regclass::oid::integer);
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN
        head := greatest(head, (SELECT max(revision) FROM tenure_epochs), 1);
        epoch := greatest(head + 1000000, (date_part('epoch', clock_timestamp()) * 1e6)::bigint);
        DELETE FROM tenure_epochs
        WHERE revision <= (SELECT revision FROM tenure_epochs ORDER BY revision DESC OFFSET 999 LIMIT 1);
        INSERT INTO tenure_epochs VALUES (epoch, head);
        DELETE FROM tenure_run WHERE true;
        INSERT INTO tenure_run VALUES (epoch, pg_postmaster_start_time(), pg_current_xact_id()::xid);
        UPDATE tenure_leases SET deadline = date_part('epoch', clock_timestamp()) + ttl
        WHERE id IN (SELECT id FROM tenure_leases ORDER BY id FOR UPDATE);
        head := epoch;
    END IF;
    before := head;
    FOREACH lease_id IN ARRAY ids LOOP
        DELETE FROM tenure_leases WHERE id = lease_id AND deadline <= due;
        CONTINUE WHEN NOT FOUND;
        revoked := revoked + 1;
        revision_ := head + 1;
        position := 0;
        WITH gone AS (DELETE FROM tenure_live WHERE lease = lease_id AND lease <> 0 RETURNING key), added AS (
            INSERT INTO tenure_log
            SELECT revision_, 0, 0, 0, v.revision,
                total + 6144 + sum(v.size) OVER keys, position + row_number() OVER keys, gone.key, ''
            FROM gone, LATERAL (SELECT v.revision, octet_length(v.value) AS size FROM tenure_log v WHERE v.key = gone.key ORDER BY v.revision DESC LIMIT 1) v
            WINDOW keys AS (ORDER BY gone.key) RETURNING weight)
        SELECT count(*), coalesce(max(weight) - 6144, total) INTO n, total FROM added;
        position := position + n;
        IF n > 0 THEN
            head := revision_;
            total := total + 6144;
        END IF;
    END LOOP;
    IF head > before THEN
        PERFORM pg_notify('tenure', head || ' ' || '*');
    END IF;
    result := int8send(revoked) || int8send(head);
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_state_1(OUT epoch bigint, OUT head bigint, OUT total bigint) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE stored bigint;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    SELECT s.format,
        (SELECT r.epoch FROM tenure_run r WHERE r.started = pg_postmaster_start_time() AND r.xmin = r.writer),
        latest.revision, coalesce(latest.weight, 0)
    INTO stored, epoch, head, total
    FROM tenure_store s LEFT JOIN (
        SELECT revision, weight FROM tenure_log WHERE seq > 0 ORDER BY revision DESC, seq DESC LIMIT 1) latest ON true
    WHERE s.id > '';
    IF stored IS DISTINCT FROM 1 THEN
        RAISE undefined_table USING MESSAGE = 'the store has format ' || coalesce(stored::text, 'NULL');
    END IF;
    IF epoch IS NULL THEN
        IF EXISTS (SELECT FROM unnest(ARRAY['tenure_log_pkey', 'tenure_live_pkey', 'tenure_leases_pkey', 'tenure_payloads_pkey', 'tenure_floors_pkey', 'tenure_epochs_pkey', 'tenure_run_pkey', 'tenure_log_by_revision', 'tenure_live_by_lease']) name WHERE to_regclass(name) IS NULL) THEN
            RAISE lock_not_available USING MESSAGE = 'an index of the store is missing; a restore may be in progress';
        END IF;
    END IF;
    head := greatest(head, epoch);
END $$;

CREATE FUNCTION public.tenure_status_1(seen bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; 
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    RETURN int8send(head) || int8send(epoch) || int8send(total - coalesce((SELECT weight FROM tenure_floors ORDER BY revision DESC LIMIT 1), 0)) || int8send(coalesce((SELECT previous FROM (SELECT previous FROM tenure_epochs WHERE revision > seen ORDER BY revision LIMIT 1) following WHERE previous < seen), 0))
        || float8send(date_part('epoch', clock_timestamp())) || float8send(coalesce((SELECT min(deadline) FROM tenure_leases), 'infinity'))
        || convert_to((SELECT max(id) FROM tenure_store) || ' ' || current_setting('server_version'), 'UTF8');
END $$;

CREATE FUNCTION public.tenure_time_to_live_1(lease_id bigint, with_keys boolean) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE epoch bigint; head bigint; total bigint; 
BEGIN
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN RETURN NULL; END IF;
    RETURN coalesce((SELECT int8send(ttl) || float8send(deadline - date_part('epoch', clock_timestamp())) || coalesce((
        SELECT string_agg(int8send(octet_length(key)) || key, '' ORDER BY key)
        FROM tenure_live WHERE lease = lease_id AND lease <> 0 AND with_keys), '') FROM tenure_leases WHERE id = lease_id), '');
END $$;

CREATE PROCEDURE public.tenure_write_transactions_1(INOUT result bytea, IN sizes bigint[], IN kinds bigint[], IN keys bytea[], IN numbers bigint[], IN data bytea[], IN hint text, IN lock_timeout public.tenure_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; epoch bigint; head bigint; total bigint; next integer := 1; first integer; last integer; sign integer; holds boolean;
    known_lease bigint := 0; missing bigint; revision_ bigint; position bigint; n bigint; item bytea;
    old_created bigint; old_revision bigint; old_version bigint; old_lease bigint; old_size bigint;
    answers bytea[]; results bytea[] := '{}';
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
    PERFORM pg_advisory_xact_lock(1415933557, 'tenure_store'::regclass::oid::integer);
    SELECT * INTO epoch, head, total FROM tenure_state_1();
    IF epoch IS NULL THEN
        head := greatest(head, (SELECT max(revision) FROM tenure_epochs), 1);
        epoch := greatest(head + 1000000, (date_part('epoch', clock_timestamp()) * 1e6)::bigint);
        DELETE FROM tenure_epochs
        WHERE revision <= (SELECT revision FROM tenure_epochs ORDER BY revision DESC OFFSET 999 LIMIT 1);
        INSERT INTO tenure_epochs VALUES (epoch, head);
        DELETE FROM tenure_run WHERE true;
        INSERT INTO tenure_run VALUES (epoch, pg_postmaster_start_time(), pg_current_xact_id()::xid);
        UPDATE tenure_leases SET deadline = date_part('epoch', clock_timestamp()) + ttl
        WHERE id IN (SELECT id FROM tenure_leases ORDER BY id FOR UPDATE);
        head := epoch;
    END IF;
    FOR t IN 1 .. cardinality(sizes) BY 3 LOOP
        holds := true;
        FOR i IN next .. next + sizes[t] - 1 LOOP
            SELECT CASE kinds[i] / 4 WHEN 0 THEN btint8cmp(create_revision, numbers[i])
                WHEN 1 THEN btint8cmp(revision, numbers[i]) WHEN 2 THEN btint8cmp(version, numbers[i])
                WHEN 3 THEN btint8cmp(lease, numbers[i]) ELSE byteacmp(value, data[i]) END
            INTO sign FROM (SELECT * FROM tenure_log v WHERE v.key = keys[i] ORDER BY v.revision DESC LIMIT 1) v WHERE version > 0;
            IF NOT FOUND AND kinds[i] / 4 < 4 THEN
                sign := btint8cmp(0, numbers[i]);
            END IF;
            holds := coalesce(CASE kinds[i] % 4 WHEN 0 THEN sign = 0 WHEN 1 THEN sign <> 0 WHEN 2 THEN sign < 0
                ELSE sign > 0 END, false);
            EXIT WHEN NOT holds;
        END LOOP;
        first := next + sizes[t] + CASE WHEN holds THEN 0 ELSE sizes[t + 1] END;
        last := first + sizes[t + CASE WHEN holds THEN 1 ELSE 2 END] - 1;
        next := next + sizes[t] + sizes[t + 1] + sizes[t + 2];
        missing := 0;
        FOR i IN first .. last LOOP
            CONTINUE WHEN kinds[i] <> 0 OR numbers[i] IN (0, known_lease);
            PERFORM FROM tenure_leases WHERE id = numbers[i];
            IF NOT FOUND THEN
                missing := numbers[i];
                EXIT;
            END IF;
            known_lease := numbers[i];
        END LOOP;
        IF missing > 0 THEN
            results := results || int8send(-missing);
            CONTINUE;
        END IF;
        revision_ := head + 1;
        position := 0;
        answers := '{}';
        FOR i IN first .. last LOOP
            IF kinds[i] IN (0, 1) THEN
                SELECT create_revision, revision, version, lease, octet_length(value)
                INTO old_created, old_revision, old_version, old_lease, old_size
                FROM (SELECT * FROM tenure_log v WHERE v.key = keys[i] ORDER BY v.revision DESC LIMIT 1) v WHERE version > 0;
                IF kinds[i] = 1 THEN
                    answers := answers || int8send(FOUND::integer);
                    CONTINUE WHEN NOT FOUND;
                    DELETE FROM tenure_live WHERE key = keys[i];
                ELSIF NOT FOUND THEN
                    INSERT INTO tenure_live VALUES (keys[i], numbers[i]);
                ELSIF old_lease <> numbers[i] THEN
                    UPDATE tenure_live SET lease = numbers[i] WHERE key = keys[i];
                END IF;
                position := position + 1;
                total := total + coalesce(old_size, 0);
                INSERT INTO tenure_log VALUES (revision_,
                    CASE kinds[i] WHEN 0 THEN coalesce(old_created, revision_) ELSE 0 END,
                    CASE kinds[i] WHEN 0 THEN coalesce(old_version, 0) + 1 ELSE 0 END,
                    numbers[i], old_revision, total + 6144, position, keys[i], data[i]);
            ELSIF kinds[i] = 2 THEN
                WITH gone AS (DELETE FROM tenure_live WHERE key >= keys[i] AND key < keys[i] || '\xff'::bytea RETURNING key), added AS (
            INSERT INTO tenure_log
            SELECT revision_, 0, 0, 0, v.revision,
                total + 6144 + sum(v.size) OVER keys, position + row_number() OVER keys, gone.key, ''
            FROM gone, LATERAL (SELECT v.revision, octet_length(v.value) AS size FROM tenure_log v WHERE v.key = gone.key ORDER BY v.revision DESC LIMIT 1) v
            WINDOW keys AS (ORDER BY gone.key) RETURNING weight)
        SELECT count(*), coalesce(max(weight) - 6144, total) INTO n, total FROM added;
        position := position + n;
                answers := answers || int8send(n);
            ELSIF kinds[i] = 3 THEN
                SELECT int8send(v.create_revision) || int8send(v.revision) || int8send(v.version) || int8send(v.lease) || int8send(octet_length(v.key)) || int8send(octet_length(v.value)) || v.key || v.value INTO item FROM (SELECT * FROM tenure_log v WHERE v.key = keys[i] ORDER BY v.revision DESC LIMIT 1) v WHERE version > 0;
                answers := answers || (int8send(FOUND::integer) || coalesce(item, ''));
            ELSE
                answers := answers || tenure_page_1(keys[i], keys[i] || '\xff'::bytea, keys[i], numbers[i], kinds[i] = 5,
                    head + sign(position)::bigint, 0);
            END IF;
        END LOOP;
        IF position > 0 THEN
            head := revision_;
            total := total + 6144;
        END IF;
        results := results || (int8send(holds::integer) || int8send(head)) || answers;
    END LOOP;
    SELECT string_agg(part, '') INTO item FROM unnest(results) part;
    result := item;
    IF hint IS NOT NULL THEN
        PERFORM pg_notify('tenure', head || ' ' || hint);
    END IF;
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

CREATE TABLE public.tenure_epochs (
    revision bigint NOT NULL,
    previous bigint NOT NULL
);

CREATE TABLE public.tenure_floors (
    revision bigint NOT NULL,
    weight bigint NOT NULL
)
WITH (vacuum_truncate=off);

CREATE TABLE public.tenure_job_counts (
    app text NOT NULL COLLATE pg_catalog."C",
    queue text NOT NULL COLLATE pg_catalog."C",
    finished bigint DEFAULT 0 NOT NULL,
    dropped bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50', vacuum_truncate=off);

CREATE TABLE public.tenure_job_meta (
    format bigint NOT NULL,
    id text NOT NULL,
    confirmations bigint NOT NULL
)
WITH (vacuum_truncate=off);

CREATE TABLE public.tenure_job_queues (
    app text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    id integer NOT NULL,
    created_at double precision NOT NULL,
    capacity bigint NOT NULL,
    full_until double precision,
    max_running bigint,
    max_failed bigint,
    paused boolean DEFAULT false NOT NULL,
    settings text DEFAULT ''::text NOT NULL
)
WITH (vacuum_truncate=off);

CREATE TABLE public.tenure_job_workers (
    app text NOT NULL COLLATE pg_catalog."C",
    id bigint NOT NULL,
    epoch bigint NOT NULL,
    joined_at double precision NOT NULL,
    beat_at double precision NOT NULL,
    healthy_since double precision NOT NULL,
    server_started timestamp with time zone NOT NULL,
    table_id oid NOT NULL,
    threads bigint NOT NULL,
    name json NOT NULL,
    queues text[] NOT NULL
)
WITH (fillfactor='50', vacuum_truncate=off);

CREATE TABLE public.tenure_jobs (
    at double precision NOT NULL,
    enqueued_at double precision NOT NULL,
    scheduled_at double precision NOT NULL,
    started_at double precision,
    owner bigint,
    runs integer DEFAULT 0 NOT NULL,
    failures integer DEFAULT 0 NOT NULL,
    crashes integer DEFAULT 0 NOT NULL,
    state smallint NOT NULL,
    rank smallint NOT NULL,
    holds boolean DEFAULT false NOT NULL,
    is_cancelled boolean DEFAULT false NOT NULL,
    app text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    queue text NOT NULL COLLATE pg_catalog."C",
    secret text NOT NULL,
    module text,
    unique_key text COLLATE pg_catalog."C",
    lock_key text COLLATE pg_catalog."C",
    headers text,
    entity bytea,
    message_id text COLLATE pg_catalog."C",
    source text COLLATE pg_catalog."C",
    token bigint,
    is_held_failed boolean,
    replaced_numbers double precision[],
    replaced_texts text[],
    expires_at double precision,
    attempts json[],
    result bytea,
    arguments bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='10000', vacuum_index_cleanup='on', autovacuum_vacuum_cost_delay='0', vacuum_truncate=off, toast.autovacuum_vacuum_scale_factor='0.02', toast.autovacuum_vacuum_cost_delay='0', toast.vacuum_truncate=off);

CREATE TABLE public.tenure_leases (
    id bigint NOT NULL,
    owner bigint NOT NULL,
    ttl bigint NOT NULL,
    deadline double precision NOT NULL
)
WITH (fillfactor='50', vacuum_truncate=off);

ALTER TABLE public.tenure_leases ALTER COLUMN owner ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.tenure_leases_owner_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.tenure_live (
    key bytea NOT NULL,
    lease bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', vacuum_index_cleanup='on', vacuum_truncate=off, toast.autovacuum_vacuum_scale_factor='0.02', toast.vacuum_truncate=off);

CREATE TABLE public.tenure_log (
    revision bigint NOT NULL,
    create_revision bigint NOT NULL,
    version bigint NOT NULL,
    lease bigint NOT NULL,
    previous bigint,
    weight bigint NOT NULL,
    seq bigint NOT NULL,
    key bytea NOT NULL,
    value bytea NOT NULL
)
WITH (toast_tuple_target='8160', autovacuum_vacuum_scale_factor='0.02', vacuum_index_cleanup='on', vacuum_truncate=off, toast.autovacuum_vacuum_scale_factor='0.02', toast.vacuum_truncate=off);
ALTER TABLE ONLY public.tenure_log ALTER COLUMN value SET STORAGE EXTERNAL;

CREATE TABLE public.tenure_payloads (
    owner bigint NOT NULL,
    size bigint NOT NULL,
    name bytea NOT NULL,
    value bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', vacuum_index_cleanup='on', vacuum_truncate=off, toast.autovacuum_vacuum_scale_factor='0.02', toast.vacuum_truncate=off);
ALTER TABLE ONLY public.tenure_payloads ALTER COLUMN value SET STORAGE EXTERNAL;

CREATE UNLOGGED TABLE public.tenure_run (
    epoch bigint NOT NULL,
    started timestamp with time zone NOT NULL,
    writer xid NOT NULL
);

CREATE TABLE public.tenure_store (
    format bigint NOT NULL,
    id text NOT NULL,
    confirmations bigint NOT NULL
);

INSERT INTO public.tenure_entity_messages VALUES (6, '\xae4ad5a6240689b5ba7b000000000000', 'channel:bank jobs/2', 'channel:bank jobs', '\xc3bc62657277656973756e67', 'überweisung', 0, NULL, NULL, 0, '', '\x89a6666f726d617402a76368616e6e656cacc3bc62657277656973756e67a26964b8316132626439336433643738633531626565663937373538a9617267756d656e747381a6616374696f6ec407a66f7574626f78a87072696f7269747900a564656c6179cb0000000000000000a26174cb41dacca51be4cf94a66d6f64756c65be74657374732e6163746f72732e6170702e5f6163636f756e74733a706179a6656e74697479d92c3136363239303334343331383930373338373139203462366636653734366632303266323063336139203631', 0, NULL);
INSERT INTO public.tenure_entity_messages VALUES (7, '\xae4ad5a6240689b5ba7b000000000001', 'channel:bank topics/2', 'channel:bank topics', '\x6c696e6573', 'Line', 0, NULL, NULL, 0, '', '\x92c40161c45683a66e756d62657202a474657874a66f7574626f78a95f5f756e7365745f5f81a6736368656d61c72c0193c408babcb3a91fdd8ab981a17291009193a44c696e6582a66e756d62657280a47465787481a164c401a0c2', 0, NULL);
INSERT INTO public.tenure_entity_messages VALUES (8, '\x475122b1687d4b15a42da35e7fcffe6d', 'Konto / é/31', 'Konto / é', '\x61', 'tenure:JobEnded', 0, NULL, NULL, 0, '', '\x95c600000018316132626439336366343164303836303364393365643965c60000000e5c78666362657277656973756e6708c6000000027b7dc60000005583a66e756d62657207a474657874a5656e646564a95f5f756e7365745f5f81a6736368656d61c72c0193c408babcb3a91fdd8ab981a17291009193a44c696e6582a66e756d62657280a47465787481a164c401a0c2', 0, NULL);
INSERT INTO public.tenure_entity_messages VALUES (9, '\x3003336df04b4eb3a97192b85863b9cb', 'Konto / é/31', 'Konto / é', '\x61', 'tenure:JobEnded', 0, NULL, NULL, 0, '', '\x95c600000018316132626439336366343130656664646164633230666131c60000000e5c78666362657277656973756e6707c6000000d97b226572726f725f74797065223a20224b65794572726f72222c20226572726f72223a20224b65794572726f723a20275c75303065395c753030303027222c20226c6f636174696f6e223a202273686f702e70793a3720696e2073686970222c202274726163656261636b223a2022615c6e62222c2022776f726b6572223a2022686f73743a31222c2022737461727465645f6174223a20313739383437363931312e36363234382c2022656e6465645f6174223a20313739383437363931312e36363637362c202263726173686564223a2066616c73657dc600000000', 0, NULL);
INSERT INTO public.tenure_entity_messages VALUES (10, '\x92f6bb5ca0634f94815cb09d9ef35c56', 'Konto / é/31', 'Konto / é', '\x61', 'tenure:JobEnded', 0, NULL, NULL, 0, '', '\x95c600000018316132626439336366343164356539623534346264633037c60000000e5c78666362657277656973756e6709c6000000027b7dc600000000', 0, NULL);

INSERT INTO public.tenure_entity_meta VALUES (2, '62926cbf7ca95648', 'xxh3_64', 0, 64);

INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/31', 1798476911567563, 'entities-ae4ad5a6240689b5ba7b', 2, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/29', 1798476911567517, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/3', 1798476911567533, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/0', 1798476911567092, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/1', 1798476911567140, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/10', 1798476911567163, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/11', 1798476911567180, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/12', 1798476911567197, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/13', 1798476911567213, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/14', 1798476911567228, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/15', 1798476911567244, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/16', 1798476911567259, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/17', 1798476911567274, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/18', 1798476911567289, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/19', 1798476911567304, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/2', 1798476911567320, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/20', 1798476911567335, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/21', 1798476911567350, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/22', 1798476911567365, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/23', 1798476911567380, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/24', 1798476911567396, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/25', 1798476911567411, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/26', 1798476911567426, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/27', 1798476911567441, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/28', 1798476911567493, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/30', 1798476911567548, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/32', 1798476911567578, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/33', 1798476911567593, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/34', 1798476911567608, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/35', 1798476911567622, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/36', 1798476911567637, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/37', 1798476911567652, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/38', 1798476911567685, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/39', 1798476911567705, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/4', 1798476911567722, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/40', 1798476911567740, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/41', 1798476911567757, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/42', 1798476911567774, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/43', 1798476911567791, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/44', 1798476911567808, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/45', 1798476911567825, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/46', 1798476911567843, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/47', 1798476911567859, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/48', 1798476911567876, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/49', 1798476911567893, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/5', 1798476911567928, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/50', 1798476911567946, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/51', 1798476911567963, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/52', 1798476911567981, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/53', 1798476911567998, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/54', 1798476911568014, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/55', 1798476911568028, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/56', 1798476911568043, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/57', 1798476911568058, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/58', 1798476911568073, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/59', 1798476911568088, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/6', 1798476911568104, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/60', 1798476911568119, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/61', 1798476911568134, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/62', 1798476911568149, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/63', 1798476911568164, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/7', 1798476911568179, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/8', 1798476911568194, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('Konto / é/9', 1798476911568209, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('channel:bank jobs/2', 1798476911568224, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');
INSERT INTO public.tenure_entity_partitions VALUES ('channel:bank topics/2', 1798476911568240, 'entities-ae4ad5a6240689b5ba7b', 0, '2026-12-28 16:55:06.662739+00');

INSERT INTO public.tenure_entity_states VALUES ('Konto / é', '\x61', 1, '\x83a5746f74616c02a4656e647390a95f5f756e7365745f5f81a6736368656d61c7770193c408f5bf7b33b8115e5381a17291009293ac4163636f756e74537461746582a5746f74616c81a164c40100a4656e647382a16981a1729101a164c40190c293a84a6f62456e64656485a2696480a46e616d6580a5737461746580a56572726f7281a164c401c0a7726573756c745f81a164c402c400c2');

INSERT INTO public.tenure_epochs VALUES (1798476910230689, 1);

INSERT INTO public.tenure_job_counts VALUES ('bank', '\xfcberweisung', 0, 0);
INSERT INTO public.tenure_job_counts VALUES ('bank', 'mail', 0, 0);
INSERT INTO public.tenure_job_counts VALUES ('bank', 'entity:Konto___\xe9', 0, 0);

INSERT INTO public.tenure_job_meta VALUES (1, 'dfb4974dbcd84dfc', 0);

INSERT INTO public.tenure_job_queues VALUES ('bank', '\xfcberweisung', 1, 1798476910.293776, 1000000, NULL, NULL, NULL, false, '');
INSERT INTO public.tenure_job_queues VALUES ('bank', 'mail', 2, 1798476910.293776, 1000000, NULL, NULL, NULL, false, '');
INSERT INTO public.tenure_job_queues VALUES ('bank', 'entity:Konto___\xe9', 3, 1798476911.702037, 100000, NULL, NULL, NULL, false, '');

INSERT INTO public.tenure_jobs VALUES (1798476910.4201171, 1798476910.420114, 1798476910.4016526, NULL, NULL, 0, 0, 0, 1, 0, false, false, 'bank', '1a2bd93cf41e28ba4e2c4fe8', '\xfcberweisung', '', 'tests.actors.app._accounts:pay', NULL, NULL, NULL, '\x3136363239303334343331383930373338373139203462366636653734366632303266323063336139203631', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x81a6616374696f6ec406a57461626c65');
INSERT INTO public.tenure_jobs VALUES (1798476911.664518, 1798476910.420114, 1798476910.4015307, 1798476911.66248, NULL, 1, 0, 0, 8, 0, false, false, 'bank', '1a2bd93cf41d08603d93ed9e', '\xfcberweisung', '', 'tests.actors.app._accounts:pay', NULL, NULL, NULL, '\x3136363239303334343331383930373338373139203462366636653734366632303266323063336139203631', NULL, NULL, NULL, NULL, NULL, NULL, 1798476971.664518, '{"{\"worker\": \"host:1\"}"}', '\x83a66e756d62657207a474657874a5656e646564a95f5f756e7365745f5f81a6736368656d61c72c0193c408babcb3a91fdd8ab981a17291009193a44c696e6582a66e756d62657280a47465787481a164c401a0c2', '\x81a6616374696f6ec40aa9737563636565646564');
INSERT INTO public.tenure_jobs VALUES (1798476911.666756, 1798476910.420114, 1798476910.401599, 1798476911.66248, NULL, 1, 1, 0, 7, 0, false, false, 'bank', '1a2bd93cf410efddadc20fa1', '\xfcberweisung', '', 'tests.actors.app._accounts:pay', NULL, NULL, NULL, '\x3136363239303334343331383930373338373139203462366636653734366632303266323063336139203631', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"{\"error_type\": \"KeyError\", \"error\": \"KeyError: ''\\u00e9\\u0000''\", \"location\": \"shop.py:7 in ship\", \"traceback\": \"a\\nb\", \"worker\": \"host:1\", \"started_at\": 1798476911.66248, \"ended_at\": 1798476911.66676, \"crashed\": false}"}', NULL, '\x81a6616374696f6ec407a66661696c6564');
INSERT INTO public.tenure_jobs VALUES (1798476911.681456, 1798476910.420114, 1798476910.4016304, NULL, NULL, 0, 0, 0, 9, 0, false, true, 'bank', '1a2bd93cf41d5e9b544bdc07', '\xfcberweisung', '', 'tests.actors.app._accounts:pay', NULL, NULL, NULL, '\x3136363239303334343331383930373338373139203462366636653734366632303266323063336139203631', NULL, NULL, NULL, NULL, NULL, NULL, 1799081711.681456, NULL, NULL, '\x81a6616374696f6ec40aa963616e63656c6c6564');
INSERT INTO public.tenure_jobs VALUES (1798476911.702037, 1798476911.702037, 1798476911.702037, NULL, NULL, 0, 0, 0, 1, 0, false, false, 'bank', '1a2bd93d45486eff2664edee', 'entity:Konto___\xe9', 'request', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x81a772657175657374c5018b88a464617461c49e86a5636f756e7401a474657874a772657175657374a36b6579c0a5736c656570cb0000000000000000a56661696c73c2a95f5f756e7365745f5f81a6736368656d61c7590193c408f2c5259bbbeafba481a17291009193a341646485a5636f756e7481a164c40101a47465787481a164c401a0a36b657981a164c401c0a5736c65657081a164c409cb0000000000000000a56661696c7381a164c401c2c2a969735f726570656174c2a36b6579c40161a46b696e64aa4b6f6e746f202f20c3a9ac6d6573736167655f74797065a3416464aa726571756573745f6964c419ff316132626439336434353439663462366639386639373936a774696d656f7574cb41cdcd64ffffffe0a95f5f756e7365745f5f81a6736368656d61c7660193c4086b2bf37f05b454bb81a17291009193ad53746f7265645265717565737487a46b696e6480a36b657980ac6d6573736167655f7479706580a46461746180aa726571756573745f696480a774696d656f757480a969735f72657065617481a164c401c2c2');

INSERT INTO public.tenure_live VALUES ('\x617070732f62616e6b2f746f706963732f6c696e65732f6261746368', 0);

INSERT INTO public.tenure_log VALUES (1798476910230690, 1798476910230690, 1, 0, NULL, 6144, 1, '\x617070732f62616e6b2f746f706963732f6c696e65732f6261746368', '\x92019192c41083812f5d6caaddcbfe6b00000000000492c40161c45583a66e756d62657201a474657874a56261746368a95f5f756e7365745f5f81a6736368656d61c72c0193c408babcb3a91fdd8ab981a17291009193a44c696e6582a66e756d62657280a47465787481a164c401a0c2');

INSERT INTO public.tenure_run VALUES (1798476910230689, '2026-12-28 16:55:06.662739+00', '726');

INSERT INTO public.tenure_store VALUES (1, '3df349c4e918b0f1', 1);

SELECT pg_catalog.setval('public.tenure_entity_messages_seq_seq', 10, true);

SELECT pg_catalog.setval('public.tenure_leases_owner_seq', 1, false);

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

ALTER TABLE ONLY public.tenure_epochs
    ADD CONSTRAINT tenure_epochs_pkey PRIMARY KEY (revision);

ALTER TABLE ONLY public.tenure_floors
    ADD CONSTRAINT tenure_floors_pkey PRIMARY KEY (revision);

ALTER TABLE ONLY public.tenure_job_counts
    ADD CONSTRAINT tenure_job_counts_pkey PRIMARY KEY (app, queue);

ALTER TABLE ONLY public.tenure_job_meta
    ADD CONSTRAINT tenure_job_meta_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.tenure_job_queues
    ADD CONSTRAINT tenure_job_queues_pkey PRIMARY KEY (app, name);

ALTER TABLE ONLY public.tenure_job_workers
    ADD CONSTRAINT tenure_job_workers_pkey PRIMARY KEY (app, id);

ALTER TABLE ONLY public.tenure_jobs
    ADD CONSTRAINT tenure_jobs_pkey PRIMARY KEY (app, id) WITH (deduplicate_items=off);

ALTER TABLE ONLY public.tenure_leases
    ADD CONSTRAINT tenure_leases_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.tenure_live
    ADD CONSTRAINT tenure_live_pkey PRIMARY KEY (key);

ALTER TABLE ONLY public.tenure_log
    ADD CONSTRAINT tenure_log_pkey PRIMARY KEY (key, revision);

ALTER TABLE ONLY public.tenure_payloads
    ADD CONSTRAINT tenure_payloads_pkey PRIMARY KEY (owner, name);

ALTER TABLE ONLY public.tenure_run
    ADD CONSTRAINT tenure_run_pkey PRIMARY KEY (epoch);

ALTER TABLE ONLY public.tenure_store
    ADD CONSTRAINT tenure_store_pkey PRIMARY KEY (id);

CREATE INDEX tenure_entity_messages_by_due ON public.tenure_entity_messages USING btree (due);

CREATE INDEX tenure_entity_messages_by_partition ON public.tenure_entity_messages USING btree (partition, due, seq);

CREATE INDEX tenure_entity_reminders ON public.tenure_entity_messages USING btree (kind, key) WHERE (reminder IS NOT NULL);

CREATE INDEX tenure_entity_replies_by_expiry ON public.tenure_entity_replies USING btree (expires);

CREATE UNIQUE INDEX tenure_job_queues_by_id ON public.tenure_job_queues USING btree (id);

CREATE INDEX tenure_jobs_by_lock_key ON public.tenure_jobs USING btree (app, lock_key, holds DESC, at, id) WHERE ((lock_key IS NOT NULL) AND ((state < 6) OR holds));

CREATE INDEX tenure_jobs_by_message ON public.tenure_jobs USING btree (app, message_id) WHERE (message_id IS NOT NULL);

CREATE INDEX tenure_jobs_by_queue ON public.tenure_jobs USING btree (app, state, queue, rank, at, id) WHERE (state < 7);

CREATE INDEX tenure_jobs_by_time ON public.tenure_jobs USING btree (app, state, expires_at, at) WHERE ((state = 0) OR (state = 4) OR (state >= 8));

CREATE UNIQUE INDEX tenure_jobs_by_unique_key ON public.tenure_jobs USING btree (app, queue, unique_key) WHERE (unique_key IS NOT NULL);

CREATE INDEX tenure_jobs_delayed ON public.tenure_jobs USING btree (app, queue, (
CASE
    WHEN (result IS NOT NULL) THEN 2
    WHEN ((failures + crashes) > 0) THEN 1
    ELSE 0
END), enqueued_at, at, id) WHERE (state = 0);

CREATE INDEX tenure_jobs_failed ON public.tenure_jobs USING btree (app, queue, at, id) WHERE (state = 7);

CREATE INDEX tenure_jobs_kept ON public.tenure_jobs USING btree (app, state, queue, at, id, expires_at) WHERE (expires_at IS NOT NULL);

CREATE INDEX tenure_live_by_lease ON public.tenure_live USING btree (lease) WHERE (lease <> 0);

CREATE INDEX tenure_log_by_revision ON public.tenure_log USING btree (revision, seq) WHERE (seq > 0);
