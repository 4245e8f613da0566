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

CREATE FUNCTION public.tenure_job_admit_40e6a03e(app_ text, ids text[], queues text[], ranks bigint[], delays double precision[], times double precision[], secrets text[], data bytea[], modules text[], header_texts text[], lock_keys text[], entities bytea[], dues double precision[], capacities bigint[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); next record; placed float8[];
BEGIN
    FOR next IN SELECT DISTINCT ON (name) * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = next.name) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, next.name, coalesce(max(id), 0) + 1, clock, next.capacity, NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, next.name) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
    END LOOP;
    clock := date_part('epoch', clock_timestamp());
    placed := ARRAY(SELECT CASE WHEN lock_key IS NULL AND due IS NULL THEN clock + delay + (place - 1) * 1e-06::float8 ELSE tenure_job_place_16e9d36c(app_, lock_key, due, delay, clock, (place - 1) * 1e-06::float8) END FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place));
    INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN coalesce(due > clock, delay > 0) THEN 0 WHEN lock_key IS NULL THEN 1
                ELSE 4 END, rank, placed[place], clock,
            CASE WHEN due > clock THEN due WHEN due IS NULL THEN coalesce(scheduled_at, clock + delay)
                ELSE coalesce(scheduled_at, clock) END,
            secret, arguments, module, headers, lock_key, entity, NULL
        FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place) WHERE true
        ON CONFLICT (app, id) DO NOTHING;
    RETURN FOUND;
END $$;

CREATE PROCEDURE public.tenure_job_all_or_none_98855a12(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN ranks bigint[], IN delays double precision[], IN times double precision[], IN secrets text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN entities bytea[], IN dues double precision[], IN capacities bigint[], IN unique_keys text[], IN count_per_job double precision, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); next record; current tenure_job_queues; room bigint; is_counted boolean; existing text; added text[] := '{}';
    duplicates bytea[] := '{}'; key text; must_look boolean; has_room boolean; placed float8[];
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
    has_room := queues <@ queues[:1] AND (SELECT full_until IS NULL AND capacity > count_per_job * cardinality(ids) FROM tenure_job_queues
            WHERE app = app_ AND name = queues[1]) IS TRUE;
    IF NOT has_room THEN
        FOR next IN SELECT DISTINCT ON (name) * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
            IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = next.name) THEN
            PERFORM pg_advisory_xact_lock('tenure_job_meta'::regclass::oid::integer, 0);
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, next.name, coalesce(max(id), 0) + 1, clock, next.capacity, NULL FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, next.name) ON CONFLICT (app, queue) DO NOTHING;
        END IF;
        END LOOP;
    END IF;
    IF array_remove(unique_keys, NULL) <> '{}' THEN
        INSERT INTO tenure_jobs (app) SELECT app_ WHERE false
        ON CONFLICT (app, queue, unique_key) WHERE unique_key IS NOT NULL DO NOTHING;
        settings := set_config('lock_timeout', least(lock_timeout, 250)::text, true);
    END IF;
    settings := pg_current_xact_id();
    clock := date_part('epoch', clock_timestamp());
    IF cardinality(ids) > 1 THEN
        IF cardinality(ids) = (
            SELECT count(DISTINCT unique_key COLLATE "C") FROM unnest(unique_keys) unique_key
        ) AND NOT EXISTS (SELECT FROM unnest(queues, unique_keys) job (queue, unique_key) WHERE (SELECT id FROM tenure_jobs WHERE app = app_ AND queue = job.queue
                AND unique_key >= job.unique_key AND unique_key < job.unique_key || chr(10) ORDER BY unique_key LIMIT 1) IS NOT NULL)
        THEN
            placed := ARRAY(SELECT CASE WHEN lock_key IS NULL AND due IS NULL THEN clock + delay + (place - 1) * 1e-06::float8 ELSE tenure_job_place_16e9d36c(app_, lock_key, due, delay, clock, (place - 1) * 1e-06::float8) END FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues, unique_keys) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, unique_key, place));
            BEGIN
                INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN coalesce(due > clock, delay > 0) THEN 0 WHEN lock_key IS NULL THEN 1
                ELSE 4 END, rank, placed[place], clock,
            CASE WHEN due > clock THEN due WHEN due IS NULL THEN coalesce(scheduled_at, clock + delay)
                ELSE coalesce(scheduled_at, clock) END,
            secret, arguments, module, headers, lock_key, entity, CASE WHEN (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, job.queue), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, job.queue), 0)) ELSE false END) AND (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, job.queue, job.unique_key), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, job.queue, job.unique_key), 0)) ELSE false END) THEN job.unique_key ELSE job.unique_key || chr(9) END
        FROM (SELECT id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place, unique_key FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues, unique_keys) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, unique_key, place) ORDER BY queue COLLATE "C", unique_key COLLATE "C", place) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place);
                added := queues;
            EXCEPTION WHEN unique_violation THEN
                NULL;
            END;
        END IF;
    ELSIF NOT (SELECT id FROM tenure_jobs WHERE app = app_ AND queue = queues[1]
                AND unique_key >= unique_keys[1] AND unique_key < unique_keys[1] || chr(10) ORDER BY unique_key LIMIT 1) IS NOT NULL THEN
        key := CASE WHEN (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, queues[1]), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, queues[1]), 0)) ELSE false END) AND (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, queues[1], unique_keys[1]), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, queues[1], unique_keys[1]), 0)) ELSE false END) THEN unique_keys[1] ELSE unique_keys[1] || chr(9) END;
        INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN coalesce(due > clock, delay > 0) THEN 0 WHEN lock_key IS NULL THEN 1
                ELSE 4 END, rank, CASE WHEN lock_key IS NULL AND due IS NULL THEN clock + delay + (place - 1) * 1e-06::float8 ELSE tenure_job_place_16e9d36c(app_, lock_key, due, delay, clock, (place - 1) * 1e-06::float8) END, clock,
            CASE WHEN due > clock THEN due WHEN due IS NULL THEN coalesce(scheduled_at, clock + delay)
                ELSE coalesce(scheduled_at, clock) END,
            secret, arguments, module, headers, lock_key, entity, key
        FROM (VALUES (ids[1], queues[1], ranks[1], delays[1], times[1], secrets[1], data[1], modules[1], header_texts[1], lock_keys[1], entities[1], dues[1], 1)) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place) WHERE true
        ON CONFLICT DO NOTHING;
        added := CASE WHEN FOUND THEN queues ELSE added END;
    END IF;
    IF added = '{}' THEN
        FOR next IN SELECT *, CASE WHEN lock_key IS NULL AND due IS NULL THEN clock + delay + (place - 1) * 1e-06::float8 ELSE tenure_job_place_16e9d36c(app_, lock_key, due, delay, clock, (place - 1) * 1e-06::float8) END AS at,
            job.unique_key IS NOT NULL AND (SELECT id FROM tenure_jobs WHERE app = app_ AND queue = job.queue
                AND unique_key >= job.unique_key AND unique_key < job.unique_key || chr(10) ORDER BY unique_key LIMIT 1) IS NOT NULL AS is_used
        FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues, unique_keys) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, unique_key, place) ORDER BY queue COLLATE "C", unique_key COLLATE "C", place
    LOOP
        must_look := next.is_used OR next.unique_key = rtrim(key, chr(9));
        LOOP
            IF next.unique_key IS NULL THEN
                INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN coalesce(due > clock, delay > 0) THEN 0 WHEN lock_key IS NULL THEN 1
                ELSE 4 END, rank, next.at, clock,
            CASE WHEN due > clock THEN due WHEN due IS NULL THEN coalesce(scheduled_at, clock + delay)
                ELSE coalesce(scheduled_at, clock) END,
            secret, arguments, module, headers, lock_key, entity, NULL
        FROM (VALUES (next.id, next.queue, next.rank, next.delay, next.scheduled_at, next.secret, next.arguments, next.module, next.headers, next.lock_key, next.entity, next.due, next.place)) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place) WHERE true
        ON CONFLICT (app, id) DO NOTHING;
            ELSE
                IF must_look THEN
                    SELECT id FROM tenure_jobs WHERE app = app_ AND queue = next.queue
                AND unique_key >= next.unique_key AND unique_key < next.unique_key || chr(10)
                AND (unique_key = next.unique_key OR result IS NULL
                    OR (arguments, module) IS NOT DISTINCT FROM (next.arguments, next.module))
                ORDER BY unique_key LIMIT 1 FOR KEY SHARE INTO existing;
                    IF FOUND THEN
                        EXIT WHEN EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id);
                        duplicates := duplicates || (int8send(next.place - 1) || int8send(octet_length(existing)) || textsend(existing));
                        EXIT;
                    END IF;
                END IF;
                key := CASE WHEN (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue), 0)) ELSE false END) AND (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue, next.unique_key), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue, next.unique_key), 0)) ELSE false END) THEN next.unique_key ELSE next.unique_key || chr(9) END;
                INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN coalesce(due > clock, delay > 0) THEN 0 WHEN lock_key IS NULL THEN 1
                ELSE 4 END, rank, next.at, clock,
            CASE WHEN due > clock THEN due WHEN due IS NULL THEN coalesce(scheduled_at, clock + delay)
                ELSE coalesce(scheduled_at, clock) END,
            secret, arguments, module, headers, lock_key, entity, key
        FROM (VALUES (next.id, next.queue, next.rank, next.delay, next.scheduled_at, next.secret, next.arguments, next.module, next.headers, next.lock_key, next.entity, next.due, next.place)) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place) WHERE true
        ON CONFLICT DO NOTHING;
            END IF;
            IF FOUND THEN
                added := added || next.queue;
                EXIT;
            END IF;
            EXIT WHEN EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id);
            must_look := true;
        END LOOP;
    END LOOP;
    END IF;
    settings := set_config('lock_timeout', lock_timeout::text, true);
    IF NOT has_room THEN
        FOR next IN
            SELECT queue, count(*) AS n FROM unnest(added) job (queue) GROUP BY queue ORDER BY queue COLLATE "C"
        LOOP
            CONTINUE WHEN (SELECT full_until IS NULL AND capacity > count_per_job * next.n FROM tenure_job_queues
            WHERE app = app_ AND name = next.queue);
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
        END LOOP;
    END IF;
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

CREATE FUNCTION public.tenure_job_apps_9843af38(app_ text) RETURNS bytea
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

CREATE PROCEDURE public.tenure_job_beat_6c7e4b7d(INOUT reply bytea, IN app_ text, IN me bigint, IN had_error boolean, IN max_gap double precision, IN ttl double precision, IN elapsed double precision, IN limits text, IN finished_queues text[], IN amounts bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); since float8; is_member boolean; dead record; n bigint; rescued bigint := 0; step float8; joined float8;
    wanted jsonb := limits; has_changed boolean; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    SELECT least(clock - beat_at - elapsed + 0.5, 0) INTO step FROM tenure_job_workers WHERE app = app_ AND id = me;
    UPDATE tenure_job_workers w SET beat_at = clock, healthy_since = CASE
        WHEN had_error OR clock - beat_at > max_gap OR NOT (w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid) THEN clock
        ELSE least(clock, healthy_since + step) END
    WHERE app = app_ AND id = me RETURNING healthy_since, (w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid), joined_at INTO since, is_member, joined;
    UPDATE tenure_job_workers SET beat_at = least(clock, beat_at + step) WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM tenure_job_workers WHERE app = app_ AND beat_at > date_part('epoch', clock_timestamp()) FOR UPDATE SKIP LOCKED));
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
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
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
            entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
        END IF;
    END IF;
    UPDATE tenure_job_queues SET max_running = (wanted ->> name)::bigint WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM tenure_job_queues q WHERE app = app_ AND is_member AND wanted ? name
            AND max_running IS DISTINCT FROM (wanted ->> name)::bigint
            AND NOT EXISTS (SELECT FROM tenure_job_workers
                WHERE app = app_ AND joined_at > joined AND abs(clock - beat_at) < ttl AND q.name = ANY (queues))
        FOR NO KEY UPDATE SKIP LOCKED));
    has_changed := FOUND;
    FOR i IN 1 .. cardinality(finished_queues) LOOP
        UPDATE tenure_job_counts SET finished = finished + amounts[i] WHERE app = app_ AND queue = finished_queues[i];
    END LOOP;
    IF step < 0 THEN
        UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
    END IF;
    reply := int8send((is_member IS TRUE)::integer) || int8send(rescued + coalesce(cardinality(keys), 0))
        || int8send(has_changed::integer);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_cancel_6a198b40(INOUT reply bytea, IN app_ text, IN queue_ text, IN ids text[], IN seen_ text, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); id_ text; next record; ended text[]; rest text[]; n bigint := 0; has_passed boolean := false;
    seen jsonb := seen_; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
                    AND queue = queue_ AND state + 0 < 6 AND state + 0 <> 3 AND (seen IS NULL OR seen -> id = jsonb_build_array(runs, state = 3))
                    FOR NO KEY UPDATE SKIP LOCKED) locked))
            RETURNING id, lock_key, entity)
        SELECT array_agg(id), array_agg(DISTINCT lock_key), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO ended, keys, reported FROM cancelled;
        IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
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
        entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
        has_passed := has_passed OR holder_ids IS NOT NULL;
        IF ended IS NOT NULL THEN
            n := n + cardinality(ended);
            UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_ AND full_until > 0;
        END IF;
        rest := '{}';
        FOREACH id_ IN ARRAY ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(ended)) LOOP
            SELECT state, owner INTO next FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND (seen IS NULL OR seen -> id = jsonb_build_array(runs, state = 3));
            CONTINUE WHEN NOT FOUND OR next.state >= 6;
            COMMIT AND CHAIN;
        settings := set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true) || set_config('enable_bitmapscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('enable_incremental_sort', 'off', true) || set_config('max_parallel_workers_per_gather', '0', true) || set_config('jit', 'off', true) || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true);
            IF next.state = 3 THEN
                PERFORM pg_advisory_xact_lock(next.owner);
                UPDATE tenure_jobs SET is_cancelled = true
                WHERE app = app_ AND id = id_ AND owner = next.owner AND state + 0 = 3 AND (seen IS NULL OR seen -> id = jsonb_build_array(runs, state = 3));
                n := n + FOUND::integer;
                CONTINUE WHEN FOUND;
            ELSE
                PERFORM FROM tenure_jobs WHERE app = app_ AND id = id_ FOR NO KEY UPDATE;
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

CREATE FUNCTION public.tenure_job_cancel_uncommitted_6a5a3ba7(app_ text, id_ text, queue_ text) RETURNS boolean
    LANGUAGE plpgsql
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
    IF NOT EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = id_ AND state + 0 < 7) THEN
        RETURN false;
    END IF;
    UPDATE tenure_jobs SET state = 9, at = clock, expires_at = clock + 604800.0, is_cancelled = true,
            owner = NULL, holds = false, unique_key = NULL WHERE app = app_ AND id = id_ AND queue = queue_ AND runs = 0 AND NOT holds
        AND state + 0 IN (0, 1, 4);
    RETURN FOUND;
END $$;

CREATE FUNCTION public.tenure_job_cancelled_a5433afc(app_ text, ids text[]) RETURNS bytea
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

CREATE PROCEDURE public.tenure_job_change_160c1f6f(INOUT reply bytea, IN app_ text, IN queue_ text, IN is_retry boolean, IN ids text[], IN states bigint[], IN claims bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); job tid; n bigint := 0; retried bigint := 0;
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
    settings := pg_current_xact_id();
    FOR i IN 1 .. cardinality(ids) LOOP
        IF states[i] = 7 THEN
            SELECT ctid INTO job FROM tenure_jobs WHERE app = app_ AND id = ids[i] AND queue = queue_ AND state + 0 = 7
                AND runs = claims[i] FOR NO KEY UPDATE;
            CONTINUE WHEN NOT FOUND;
            IF is_retry THEN
                UPDATE tenure_jobs SET state = CASE WHEN lock_key IS NULL THEN 1 ELSE 4 END,
            rank = 0, failures = 0, crashes = 0, at = tenure_job_place_16e9d36c(app_, lock_key, NULL, 0, date_part('epoch', clock_timestamp()), 1e-06::float8) WHERE ctid = job;
                retried := retried + 1;
            ELSE
                DELETE FROM tenure_jobs WHERE ctid = job;
            END IF;
        ELSE
            SELECT ctid INTO job FROM tenure_jobs WHERE app = app_ AND id = ids[i] AND queue = queue_ AND state + 0 = 0
                AND runs = claims[i] AND at + 0 > date_part('epoch', clock_timestamp()) AND is_retry FOR NO KEY UPDATE SKIP LOCKED;
            CONTINUE WHEN NOT FOUND;
            UPDATE tenure_jobs SET state = CASE WHEN clock > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes >= 2 THEN 2 ELSE 1 END, at = tenure_job_place_16e9d36c(app_, lock_key, NULL, 0, date_part('epoch', clock_timestamp()), 0)
            WHERE ctid = job;
        END IF;
        n := n + 1;
    END LOOP;
    IF retried > 0 THEN
        UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_;
    END IF;
    reply := int8send(n);
    COMMIT;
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

CREATE PROCEDURE public.tenure_job_copy_30cea5ba(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN states bigint[], IN times double precision[], IN enqueue_times double precision[], IN scheduled_times double precision[], IN ranks bigint[], IN failure_counts bigint[], IN crash_counts bigint[], IN secrets text[], IN message_ids text[], IN records text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN unique_keys text[], IN holders bigint[], IN entities bytea[], IN capacity_ bigint, IN source_ text, IN token_ bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); queue_ text; next record; n bigint := 0; has_key boolean; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
            AND coalesce((SELECT id FROM tenure_jobs WHERE app = app_ AND lock_key = next.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = true ORDER BY holds DESC, at, id LIMIT 1), next.id) = next.id;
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
        CONTINUE WHEN next.unique_key = '' OR next.state = 7
            OR NOT ((CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue), 0)) ELSE false END) AND (CASE WHEN pg_try_advisory_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue, next.unique_key), 0)) THEN pg_advisory_unlock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, app_, next.queue, next.unique_key), 0)) ELSE false END));
        BEGIN
            UPDATE tenure_jobs SET unique_key = next.unique_key WHERE app = app_ AND id = next.id;
        EXCEPTION WHEN unique_violation THEN
        END;
    END LOOP;
    UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
    entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
    reply := int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_copy_finished_826b19ad(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN states bigint[], IN times double precision[], IN enqueue_times double precision[], IN scheduled_times double precision[], IN ranks bigint[], IN failure_counts bigint[], IN crash_counts bigint[], IN secrets text[], IN message_ids text[], IN records text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN unique_keys text[], IN holders bigint[], IN entities bytea[], IN start_times double precision[], IN expiry_times double precision[], IN cancellations bigint[], IN results bytea[], IN lock_timeout public.tenure_job_lock_timeout)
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
    INSERT INTO tenure_jobs (app, id, state, started_at, expires_at, is_cancelled, result, queue, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts, arguments, module, headers, lock_key, unique_key, holds, entity)
    SELECT app_, next.id, next.state, next.started_at, next.expires_at, next.is_cancelled = 1, next.result,
            next.queue, next.at, next.enqueued_at, next.scheduled_at, next.rank, next.failures, next.crashes,
            next.secret, nullif(next.message_id, ''), ARRAY(SELECT json_array_elements(next.attempts::json)),
            next.arguments, nullif(next.module, ''), nullif(next.headers, ''), nullif(next.lock_key, ''), NULL, false, next.entity
    FROM unnest(ids, queues, states, times, enqueue_times, scheduled_times, ranks, failure_counts,
        crash_counts, secrets, message_ids, records, data, modules, header_texts, lock_keys, unique_keys, holders,
        entities, start_times, expiry_times, cancellations, results)
        next (id, queue, state, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts,
            arguments, module, headers, lock_key, unique_key, holds, entity, started_at, expires_at, is_cancelled, result)
    ON CONFLICT (app, id) DO NOTHING;
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_count_running_89ceb8b3(app_ text, queue_ text, lows bigint[]) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); n bigint; one integer := 3; rank_ integer; first record; floor_ float8 := '-infinity'; lowest float8; entry jsonb; visited bigint;
BEGIN
    entry := nullif(current_setting('tenure.floor_' || (hashtext(concat_ws(' ', 'tenure_jobs_by_queue'::regclass::oid, app_, chr(9), queue_)) & 255), true), '')::jsonb;
    IF entry IS NOT NULL THEN
        IF entry ->> 'line' = concat_ws(' ', concat_ws(' ', 'tenure_jobs_by_queue'::regclass::oid, app_, chr(9), queue_), (SELECT confirmations FROM tenure_job_meta WHERE id > '')) AND clock * 1e6 BETWEEN (entry -> 'time')::bigint AND (entry -> 'end')::bigint
        THEN
            SELECT least((entry -> 'floor')::bigint, min(since::bigint)) / 1e6 INTO floor_
            FROM jsonb_each(entry -> 'open') other (id, since)
            WHERE pg_visible_in_snapshot(id::xid8, pg_current_snapshot());
        ELSE
            entry := NULL;
        END IF;
    END IF;
    visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass);
    SELECT count(*) INTO n FROM (
        SELECT low, lead(low, 1, 32768::bigint) OVER (ORDER BY low) AS above
        FROM unnest(CASE WHEN entry IS NULL THEN '{-32768}' ELSE lows || '{-32768, 0}' END) low) ranges,
        LATERAL (SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank >= low AND rank < above AND at >= floor_ ORDER BY state, queue, rank, at, id OFFSET 0) jobs;
    visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass) - visited;
    IF visited > 200 + coalesce((entry -> 'unavoidable')::bigint, 0) THEN
        FOR one IN 0 .. 5 LOOP
            rank_ := -32768;
            LOOP
                SELECT rank, at INTO first FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ AND rank >= rank_ AND at >= floor_
                ORDER BY state, queue, rank, at, id LIMIT 1;
                EXIT WHEN NOT FOUND;
                rank_ := first.rank + 1;
                lowest := least(lowest, first.at);
            END LOOP;
        END LOOP;
        lowest := least(lowest, date_part('epoch', now()) - 1.0);
        PERFORM set_config('tenure.floor_' || (hashtext(concat_ws(' ', 'tenure_jobs_by_queue'::regclass::oid, app_, chr(9), queue_)) & 255), jsonb_build_object('line', concat_ws(' ', concat_ws(' ', 'tenure_jobs_by_queue'::regclass::oid, app_, chr(9), queue_), (SELECT confirmations FROM tenure_job_meta WHERE id > '')), 'floor', ((lowest) * 1e6)::bigint - 1,
            'time', ((date_part('epoch', now())) * 1e6)::bigint - 1,
            'end', coalesce((entry -> 'end')::bigint, ((clock + 30.0) * 1e6)::bigint - 1),
            'unavoidable', CASE WHEN lowest < floor_ + 1e-5 THEN visited ELSE 0 END,
            'open', coalesce(jsonb_object_agg(id,
                coalesce((entry -> 'open' -> id)::bigint, (entry -> 'time')::bigint - 1000000, 0)), '{}')
            )::text, false)
        FROM (SELECT pg_snapshot_xip(pg_current_snapshot())::text UNION ALL
            SELECT generate_series(pg_snapshot_xmax(pg_current_snapshot())::text::bigint,
                pg_current_xact_id()::text::bigint - 1)::text) others (id);
    END IF;
    RETURN n;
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

CREATE PROCEDURE public.tenure_job_delete_queue_2a0ee0e0(INOUT reply bytea, IN app_ text, IN queue_ text, IN ttl double precision, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); jobs tid[]; n bigint; most bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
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
        entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
    SELECT max_running INTO most FROM tenure_job_queues WHERE app = app_ AND name = queue_ FOR UPDATE;
    reply := int8send(FOUND::integer);
    IF most IS NULL OR NOT EXISTS (
        SELECT FROM tenure_job_workers WHERE app = app_ AND abs(clock - beat_at) < ttl AND queue_ = ANY (queues))
    THEN
        DELETE FROM tenure_job_queues WHERE app = app_ AND name = queue_;
        DELETE FROM tenure_job_counts WHERE app = app_ AND queue = queue_;
    END IF;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_discard_3f15ac11(INOUT reply bytea, IN app_ text, IN queue_ text, IN is_failed boolean, IN id_ text, IN started double precision, IN most bigint, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); jobs tid[]; n bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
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
        entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
    END IF;
    IF n > 0 AND id_ IS NULL AND NOT is_failed THEN
        UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_ AND full_until > 0;
        UPDATE tenure_job_counts SET finished = finished + n WHERE app = app_ AND queue = queue_;
    END IF;
    reply := float8send(coalesce(started, clock)) || int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_drop_held_3416d010(INOUT reply bytea, IN app_ text, IN source_ text, IN below bigint, IN ids text[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); jobs tid[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
    reply := int8send((holder_ids IS NOT NULL)::integer);
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_enqueue_5ca3f5f3(location text, lines text, body bytea) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
DECLARE
    job text[] := string_to_array(lines, E'\t', ''); clock float8 := date_part('epoch', clock_timestamp());
    at_ float8 := clock + job[5]::float8; line text; path text; reply bytea; checked_queue text;
BEGIN
    IF location = concat(current_database(), '/', current_schema()) AND cardinality(job) = 18
        AND job[10] IS NULL
    THEN
        IF coalesce(job[9], job[6]) IS NOT NULL THEN
            at_ := tenure_job_place_16e9d36c(job[14], job[9], job[6]::float8, job[5]::float8, clock, 0);
        END IF;
        INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT job[14], job[2], job[15],
                CASE WHEN job[6]::float8 > clock THEN 0 ELSE job[12]::smallint END,
                job[13]::smallint, at_, clock,
                CASE WHEN job[6] IS NULL THEN coalesce(job[7]::float8, clock + job[5]::float8)
                    ELSE greatest(job[6]::float8, clock) END,
                coalesce(job[16], ''), job[17], job[8], job[9], job[10], body FROM tenure_job_queues WHERE app = job[14] AND name = job[15]
                AND full_until IS NULL AND capacity > job[11]::float8 AND NOT EXISTS (SELECT FROM tenure_job_meta WHERE format <> 1 OR id <> job[18]);
        IF FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    IF NOT starts_with(location, current_database() || '/') THEN
        RETURN 't';
    END IF;
    path := current_setting('search_path');
    location := substr(location, length(current_database()) + 2);
    PERFORM set_config('search_path', quote_ident(location), true) WHERE location <> '';
    FOREACH line IN ARRAY string_to_array(lines, E'\n') LOOP
        job := string_to_array(line, E'\t', '');
        CONTINUE WHEN job[15] = checked_queue;
        checked_queue := job[15];
        reply := CASE WHEN EXISTS (SELECT FROM tenure_job_meta WHERE format <> 1 OR id <> job[18]) THEN 't'::bytea
            WHEN job[11] IS NOT NULL AND NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = job[14] AND name = job[15]
                AND full_until IS NULL AND capacity > job[11]::float8)
            THEN 'r' END;
        EXIT WHEN reply IS NOT NULL;
    END LOOP;
    IF reply IS NULL THEN
        reply := tenure_job_enqueue_lines_62a65e77(lines, body);
    END IF;
    PERFORM set_config('search_path', path, true);
    RETURN reply;
END $$;

CREATE FUNCTION public.tenure_job_enqueue_lines_62a65e77(lines text, data bytea) RETURNS bytea
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); job text[]; at_ float8; body bytea; key text; existing text; replies bytea[] := '{}'; settings text;
    key_guard bigint; memo text; is_known boolean; must_look boolean; has_guard boolean;
    is_read_committed boolean := current_setting('transaction_isolation') LIKE 'read%';
    may_read boolean := current_setting('transaction_isolation') <> 'serializable';
    guards integer := concat('0', current_setting('tenure.guards', true));
    pauses integer := concat('0', current_setting('tenure.pauses', true));
BEGIN
    settings := pg_current_xact_id();
    clock := date_part('epoch', clock_timestamp());
    FOR job, at_, must_look IN SELECT line, CASE WHEN lock_key IS NULL AND due IS NULL THEN clock + delay + (place - 1) * 1e-06::float8 ELSE tenure_job_place_16e9d36c(app, lock_key, due, delay, clock, (place - 1) * 1e-06::float8) END,
        call_key IS NOT NULL AND may_read AND (SELECT id FROM tenure_jobs WHERE app = jobs.app AND queue = jobs.queue
                AND unique_key >= call_key AND unique_key < call_key || chr(10) ORDER BY unique_key LIMIT 1) IS NOT NULL FROM (
        SELECT line, number, line[14] AS app, line[15] AS queue, line[9] AS lock_key,
            line[10] AS call_key, line[6]::float8 AS due,
            line[5]::float8 AS delay, line[1]::bigint + 1 AS place
        FROM unnest(string_to_array(lines, E'\n')) WITH ORDINALITY one (fields, number),
            string_to_array(fields, E'\t', '') line) jobs
        ORDER BY number + 0
    LOOP
        body := substr(data, job[3]::integer, job[4]::integer);
        must_look := must_look OR may_read AND job[10] IS NOT DISTINCT FROM key;
        key := job[10];
        IF key IS NULL THEN
            INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT job[14], job[2], job[15],
                CASE WHEN job[6]::float8 > clock THEN 0 ELSE job[12]::smallint END,
                job[13]::smallint, at_, clock,
                CASE WHEN job[6] IS NULL THEN coalesce(job[7]::float8, clock + job[5]::float8)
                    ELSE greatest(job[6]::float8, clock) END,
                coalesce(job[16], ''), job[17], job[8], job[9], job[10], body;
            CONTINUE;
        END IF;
        key_guard := hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, job[14], job[15], key), 0);
        memo := 'tenure.duplicates_' || (key_guard & 63);
        existing := split_part(split_part(current_setting(memo, true), concat(' ', key_guard, '='), 2), ' ', 1);
        is_known := false;
        IF existing <> '' THEN
            is_known := EXISTS (SELECT FROM tenure_jobs WHERE app = job[14] AND id = existing AND state + 0 < 6);
        END IF;
        has_guard := false;
        <<tries>>
        WHILE NOT is_known LOOP
            IF must_look AND is_read_committed THEN
                    SELECT id FROM tenure_jobs WHERE app = job[14] AND queue = job[15]
                AND unique_key >= key AND unique_key < key || chr(10)
                AND (unique_key = key OR result IS NULL
                    OR (arguments, module) IS NOT DISTINCT FROM (body, job[17]))
                ORDER BY unique_key LIMIT 1 FOR KEY SHARE INTO existing;
                    EXIT WHEN FOUND;
                ELSIF must_look THEN
                    FOR existing IN SELECT id FROM tenure_jobs WHERE app = job[14] AND queue = job[15]
                AND unique_key >= key AND unique_key < key || chr(10)
                AND (unique_key = key OR result IS NULL
                    OR (arguments, module) IS NOT DISTINCT FROM (body, job[17]))
                ORDER BY unique_key LOOP
                        BEGIN
                            PERFORM FROM tenure_jobs WHERE app = job[14] AND id = existing FOR SHARE;
                            RAISE unique_violation;
                        EXCEPTION WHEN serialization_failure THEN
                            NULL;
                        WHEN unique_violation THEN
                            PERFORM FROM tenure_jobs WHERE app = job[14] AND id = existing FOR KEY SHARE;
                            EXIT tries;
                        END;
                    END LOOP;
                END IF;
            IF NOT has_guard THEN
                has_guard := pg_try_advisory_xact_lock(
                    CASE WHEN guards < 32 THEN key_guard ELSE hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, job[14], job[15]), 0) END);
                guards := guards + has_guard::integer;
            END IF;
            IF NOT has_guard AND is_read_committed AND pauses < 25 THEN
                PERFORM pg_sleep(0.01);
                pauses := pauses + 1;
                must_look := true;
                CONTINUE;
            ELSIF NOT (CASE WHEN has_guard THEN pg_try_advisory_xact_lock_shared(hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, job[14], job[15]), 0)) ELSE false END) THEN
                IF NOT must_look THEN
                    must_look := true;
                    CONTINUE;
                END IF;
                job[10] := key || chr(9) || job[2];
            END IF;
            INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT job[14], job[2], job[15],
                CASE WHEN job[6]::float8 > clock THEN 0 ELSE job[12]::smallint END,
                job[13]::smallint, at_, clock,
                CASE WHEN job[6] IS NULL THEN coalesce(job[7]::float8, clock + job[5]::float8)
                    ELSE greatest(job[6]::float8, clock) END,
                coalesce(job[16], ''), job[17], job[8], job[9], job[10], body
            ON CONFLICT (app, queue, unique_key) WHERE unique_key IS NOT NULL DO NOTHING RETURNING id INTO existing;
            EXIT WHEN FOUND;
            must_look := true;
        END LOOP;
        CONTINUE WHEN existing = job[2];
        replies := replies || (int8send(job[1]::bigint) || int8send(octet_length(existing)) || textsend(existing));
        IF is_read_committed AND NOT is_known THEN
            settings := concat(' ', key_guard, '=', existing, current_setting(memo, true));
            settings := set_config(memo, left(settings, 32000), true);
        END IF;
    END LOOP;
    settings := set_config('tenure.guards', guards::text, true) || set_config('tenure.pauses', pauses::text, true);
    IF cardinality(replies) <= 1 THEN
        RETURN replies[1];
    END IF;
    RETURN (SELECT string_agg(part, '') FROM unnest(replies) part);
END $$;

CREATE PROCEDURE public.tenure_job_exchange_04c7a265(INOUT reply bytea, IN app_ text, IN me bigint, IN epoch_ bigint, IN ids text[], IN tokens bigint[], IN successes text[], IN other_ids text[], IN other_tokens bigint[], IN other_delays double precision[], IN other_failures text[], IN other_results bytea[], IN other_keeps double precision[], IN other_keys text[], IN other_refunds double precision[], IN queues text[], IN states bigint[], IN rooms bigint[], IN limits bigint[], IN lows bigint[], IN highs bigint[], IN floors double precision[], IN gaps double precision[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); worker json; ended record; room bigint; is_paused boolean; most bigint; n bigint; budget bigint;
    freed text; is_reported boolean; success json; queue_ text; pace float8; has_stepped_back boolean; allowed bigint; granted bigint; rivals bigint;
    refunded bigint[]; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    settings := pg_advisory_xact_lock(me);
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
    IF cardinality(ids) = 1 THEN
        UPDATE tenure_jobs SET at = clock, state = 8, owner = NULL, arguments = '', holds = false, result = NULL,
            attempts = attempts || success
        WHERE app = app_ AND id = ids[1] AND runs = tokens[1] AND owner = me AND state + 0 = 3
        RETURNING CASE WHEN lock_key IS NOT NULL THEN ARRAY[lock_key] END, CASE WHEN entity IS NOT NULL THEN ids END
        INTO keys, reported;
    ELSIF ids IS NOT NULL THEN
        WITH done AS (
        UPDATE tenure_jobs SET at = clock + (place - 1) * 1e-06::float8, state = 8, owner = NULL, arguments = '', holds = false, result = NULL,
            attempts = attempts || success
        FROM (SELECT place, (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = claim.id AND runs = claim.runs)
            FROM unnest(ids, tokens) WITH ORDINALITY claim (id, runs, place) OFFSET 0) settled (place, version)
        WHERE ctid = version AND owner = me AND state + 0 = 3 RETURNING id, lock_key, entity)
        SELECT array_agg(lock_key) FILTER (WHERE lock_key IS NOT NULL), array_agg(id) FILTER (WHERE entity IS NOT NULL) INTO keys, reported
        FROM done WHERE lock_key IS NOT NULL OR entity IS NOT NULL;
    END IF;
    IF other_ids IS NOT NULL THEN
        FOR ended IN SELECT *, delay = 0 AND failure = '' AS is_returned, (failure = 'crash')::integer AS crash
            FROM unnest(other_ids, other_tokens, other_delays, other_failures, other_results, other_keeps, other_keys)
                WITH ORDINALITY claim (id, runs, delay, failure, result, keep, key, place)
        LOOP
            UPDATE tenure_jobs j SET owner = NULL, holds = holds AND ended.delay IS NOT NULL AND NOT is_cancelled,
                state = CASE WHEN ended.keep IS NOT NULL THEN 8 WHEN is_cancelled THEN 9
                    WHEN ended.delay IS NULL THEN 7
                    ELSE CASE WHEN clock + ended.delay > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes + ended.crash >= 2 THEN 2 ELSE 1 END END,
                at = CASE WHEN is_cancelled THEN clock WHEN ended.is_returned THEN at
                    ELSE clock + coalesce(ended.delay, 0) + (ended.place - 1) * 1e-06::float8 END,
                expires_at = clock + coalesce(ended.keep, CASE WHEN is_cancelled THEN 604800.0 END),
                result = ended.result,
                unique_key = CASE WHEN ended.key IS NULL OR is_cancelled THEN NULL
                    WHEN NOT (SELECT id FROM tenure_jobs WHERE app = app_ AND queue = j.queue
                AND unique_key >= ended.key AND unique_key < ended.key || chr(10) ORDER BY unique_key LIMIT 1) IS NOT NULL THEN ended.key || chr(9) || id END,
                failures = failures + (ended.failure <> '')::integer - ended.crash, crashes = crashes + ended.crash,
                attempts = CASE WHEN ended.keep IS NOT NULL THEN attempts || success
                    WHEN ended.failure = '' THEN attempts
                    WHEN ended.crash = 1 THEN attempts[cardinality(attempts) - 8:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": true}',
            '{', worker, started_at::numeric, clock::numeric)::json
                    ELSE attempts[cardinality(attempts) - 8:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": false}',
            left(ended.failure, -1) || ', ', worker, started_at::numeric, clock::numeric)::json END
            WHERE app = app_ AND id = ended.id AND runs = ended.runs AND owner = me AND state + 0 = 3
            RETURNING CASE WHEN NOT holds THEN lock_key END, entity IS NOT NULL AND state >= 7
            INTO freed, is_reported;
            IF FOUND AND other_refunds[ended.place] IS NOT NULL THEN
                refunded := refunded || ended.place;
            END IF;
            IF is_reported THEN
                reported := reported || ended.id;
            END IF;
            IF freed IS NOT NULL THEN
                keys := keys || freed;
            END IF;
        END LOOP;
    END IF;
    IF reported <> '{}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
                decode('95', 'hex') || decode('c6', 'hex') || int4send(octet_length(textsend(wanted.id))) || textsend(wanted.id) || decode('c6', 'hex') || int4send(octet_length(textsend(queue))) || textsend(queue)
                    || set_byte('0', 0, state) || decode('c6', 'hex') || int4send(octet_length(textsend(attempt))) || textsend(attempt) || decode('c6', 'hex') || int4send(octet_length(result)) || result
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < 7 THEN 9 ELSE state END AS state,
                    coalesce(CASE WHEN state = 7 THEN attempts[cardinality(attempts)]::text WHEN state = 8 THEN successes[array_position(ids, wanted.id)] END, '{}')
                        AS attempt,
                    coalesce(CASE WHEN state = 8 THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;
    IF keys IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
        clock := date_part('epoch', clock_timestamp());
        entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
        FOR i IN 1 .. coalesce(cardinality(holder_ids), 0) LOOP
            FOREACH n IN ARRAY array_positions(queues, holder_queues[i]) LOOP
                floors[n] := least(floors[n], holder_times[i]);
            END LOOP;
        END LOOP;
    END IF;
    IF refunded IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock('tenure_jobs'::regclass::oid::integer, hashtext(app_));
        FOREACH n IN ARRAY refunded LOOP
            UPDATE tenure_job_counts c SET finished = finished - floor(other_refunds[n] * 1e6)::bigint
            FROM (SELECT queue, started_at FROM tenure_jobs WHERE app = app_ AND id = other_ids[n] OFFSET 0) job
            WHERE c.app = app_ AND c.queue = 'rate:' || job.queue AND finished / 1e6 <= job.started_at + 2 * 1e-06::float8;
        END LOOP;
    END IF;
    reply := float8send(clock);
    FOR i IN 1 .. cardinality(queues) LOOP
        IF rooms[i] > 0 THEN
            SELECT paused, max_running INTO is_paused, most FROM tenure_job_queues
            WHERE app = app_ AND name = queues[i];
            room := CASE WHEN is_paused THEN 0 ELSE rooms[i] END;
            most := least(most, nullif(limits[i], 0));
            IF most IS NOT NULL THEN
                PERFORM pg_advisory_xact_lock('tenure_jobs'::regclass::oid::integer, hashtext(app_));
                room := least(room, most - tenure_job_count_running_89ceb8b3(app_, queues[i], lows));
            END IF;
            IF gaps[i] IS NOT NULL THEN
                PERFORM pg_advisory_xact_lock('tenure_jobs'::regclass::oid::integer, hashtext(app_));
                clock := date_part('epoch', clock_timestamp());
                SELECT finished / 1e6 INTO pace FROM tenure_job_counts
                WHERE app = app_ AND queue = 'rate:' || queues[i];
                has_stepped_back := pace > clock + 1e-06::float8;
                pace := least(clock, greatest(pace, clock - gaps[i] - 0.02));
                allowed := floor((clock - pace) / gaps[i]);
                room := least(room, allowed);
                granted := room;
            END IF;
        END IF;
        budget := 67108864 - octet_length(reply);
        IF room > 0 AND budget > 0 THEN
            WITH claimed AS (
                UPDATE tenure_jobs SET state = 3, owner = me, runs = runs + 1, started_at = clock,
                    unique_key = NULL
                FROM (
                    SELECT ctid AS version, key, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS before FROM (
                        SELECT ctid, unique_key AS key, octet_length(arguments) AS size FROM tenure_jobs
                        WHERE app = app_ AND state = states[i] AND state < 7 AND queue = queues[i]
                            AND rank BETWEEN lows[i] AND highs[i] AND at >= floors[i]
                            AND (unique_key IS NULL OR xmax = 0 OR tenure_job_note_skipped_13446965(ctid, at, floors[i]))
                        ORDER BY state, queue, rank, at, id LIMIT room FOR UPDATE SKIP LOCKED) locked) sized
                WHERE ctid = version AND before < budget
                RETURNING rank, at, scheduled_at, runs, failures, crashes, holds, arguments,
                    concat_ws(E'\n', id, coalesce(module, ''), coalesce(headers, ''),
                        coalesce(encode(entity, 'escape'), ''), split_part(coalesce(key, ''), E'\t', 1)) AS names)
            SELECT room - count(*), reply || (int4send(count(*)::integer) || boolsend(room > count(*)) || boolsend(most IS NOT NULL)) || coalesce(string_agg(
                int2send(rank) || float8send(at) || float8send(scheduled_at) || int4send(runs)
                || int4send(failures) || int4send(crashes) || boolsend(holds) || int4send(octet_length(names))
                || int4send(octet_length(arguments)) || textsend(names) || arguments, ''), '')
            INTO room, reply FROM claimed;
        ELSE
            reply := reply || (int4send(0::integer) || boolsend(room > 0) || boolsend(most IS NOT NULL));
        END IF;
        IF gaps[i] IS NOT NULL AND rooms[i + 1] IS DISTINCT FROM 0 THEN
            queue_ := queues[i];
            n := granted - room;
            pace := pace + n * gaps[i];
            IF n > 0 OR has_stepped_back THEN
                INSERT INTO tenure_job_counts (app, queue, finished)
                VALUES (app_, 'rate:' || queues[i], ceil(least(pace, clock) * 1e6))
                ON CONFLICT (app, queue) DO UPDATE SET finished = excluded.finished;
            END IF;
            rivals := 0;
            IF allowed = 0 THEN
                SELECT count(*) INTO rivals FROM tenure_job_workers w
                WHERE app = app_ AND id <> me AND queue_ = ANY (w.queues);
            END IF;
            reply := reply || boolsend(n = allowed) || float8send(pace + gaps[i] - clock) || int8send(rivals);
        END IF;
    END LOOP;
    IF coalesce(current_setting('tenure.skipped', true), '') <> '' THEN
        UPDATE tenure_jobs SET unique_key = NULL WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE ctid = ANY (string_to_array(ltrim(coalesce(current_setting('tenure.skipped', true), '')), ' ')::tid[])
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
    IF holder_ids IS NOT NULL THEN
        SELECT reply || string_agg(int2send(state) || float8send(at) || int8send(octet_length(id)) || textsend(id) || int8send(octet_length(queue)) || textsend(queue), '')
        INTO reply FROM unnest(holder_ids, holder_queues, holder_states, holder_times) holder (id, queue, state, at);
    END IF;
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_find_7e120151(app_ text, id_ text, prefix bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); j tenure_jobs; worker text; holder text; whole integer;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    SELECT * INTO j FROM tenure_jobs WHERE app = app_ AND id = id_;
    IF NOT FOUND OR j.state = 6 OR j.expires_at <= clock THEN
        RETURN NULL;
    END IF;
    worker := coalesce(CASE j.state
            WHEN 3 THEN (
                SELECT format('{"worker": %s}', name) FROM tenure_job_workers WHERE app = app_ AND id = j.owner)
            WHEN 8 THEN j.attempts[cardinality(j.attempts)]::text END, '{}'); holder := coalesce(CASE WHEN j.lock_key IS NOT NULL AND j.state < 6 AND NOT j.holds
            THEN (SELECT id FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = true ORDER BY holds DESC, at, id LIMIT 1) END, '');
        whole := octet_length(j.arguments);
        IF whole > prefix THEN
            j.arguments := substring(j.arguments FOR prefix::integer);
        END IF;
    RETURN float8send(clock) || float8send(coalesce(j.started_at, 'NaN')) || boolsend(j.is_cancelled)
            || float8send(coalesce(j.expires_at, 'NaN')) || int4send(j.runs) || int4send(whole)
            || int8send(octet_length(worker)) || textsend(worker) || int8send(octet_length(holder)) || textsend(holder) || int8send(coalesce(octet_length(j.result), 0))
            || coalesce(j.result, '') || float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments;
END $$;

CREATE FUNCTION public.tenure_job_first_full_56df1b84(app_ text, ids text[], queues text[], unique_keys text[]) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); next record; current tenure_job_queues;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    FOR next IN SELECT name, count(DISTINCT coalesce(key, chr(9) || job_id)) AS n
        FROM unnest(ids, queues, unique_keys) job (job_id, name, key)
        WHERE (SELECT id FROM tenure_jobs WHERE app = app_ AND id = job_id) IS NULL
            AND NOT (SELECT id FROM tenure_jobs WHERE app = app_ AND queue = name
                AND unique_key >= key AND unique_key < key || chr(10) ORDER BY unique_key LIMIT 1) IS NOT NULL
        GROUP BY name
    LOOP
        SELECT * INTO current FROM tenure_job_queues WHERE app = app_ AND name = next.name;
        CONTINUE WHEN NOT FOUND;
        IF current.full_until BETWEEN clock AND clock + current.capacity * 3e-06 THEN
            RETURN int8send(octet_length(next.name)) || textsend(next.name);
        ELSIF (SELECT count(*) FROM generate_series(0, 5) states (one), LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = next.name
            ORDER BY state, queue, rank, at, id LIMIT current.capacity) counted) + next.n > current.capacity THEN
            RETURN int8send(octet_length(next.name)) || textsend(next.name);
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

CREATE FUNCTION public.tenure_job_get_b135b3b2(app_ text, queue_ text, id_ text) RETURNS bytea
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
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments FROM tenure_jobs j WHERE ctid = (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND state + 0 <> 6
        UNION ALL
        (SELECT ctid FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND queue = queue_
            AND state + 0 = 7 ORDER BY message_id)
        LIMIT 1));
END $$;

CREATE FUNCTION public.tenure_job_has_room_08563e1c(app_ text, queue_ text) RETURNS bytea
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

CREATE FUNCTION public.tenure_job_held_7d9bd0fb(app_ text, source_ text) RETURNS SETOF bytea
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
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments || int8send(octet_length(source)) || textsend(source) || int8send(token)
    FROM (SELECT * FROM tenure_jobs WHERE app = app_ AND state = 6 AND (source = source_ OR source_ IS NULL) ORDER BY state, queue, rank, at, id) j;
END $$;

CREATE PROCEDURE public.tenure_job_hold_stored_dee467ed(INOUT reply bytea, IN app_ text, IN queue_ text, IN most bigint, IN source_ text, IN token_ bigint, IN ttl double precision, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); job tid; jobs tid[]; j tenure_jobs; parts bytea[] := '{}'; size bigint := 0; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    IF ARRAY(SELECT id FROM tenure_job_workers WHERE app = app_ AND abs(clock - beat_at) < ttl)
        && ARRAY(SELECT owner FROM tenure_jobs WHERE app = app_ AND state = 3 AND queue = queue_
            ORDER BY state, queue, rank, at, id) THEN
        most := 0;
    END IF;
    jobs := ARRAY(
        SELECT first.ctid FROM generate_series(0, 5) states (one), LATERAL (
            SELECT ctid, rank, at, id FROM tenure_jobs WHERE app = app_ AND state = one AND state < 7 AND queue = queue_ ORDER BY state, queue, rank, at, id LIMIT most FOR NO KEY UPDATE) first
        ORDER BY rank, at, id
    ) || ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ ORDER BY at, id LIMIT most FOR UPDATE);
    IF ARRAY(SELECT id FROM tenure_job_workers WHERE app = app_ AND abs(clock - beat_at) < ttl)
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
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments);
            size := size + octet_length(j.arguments);
            EXIT WHEN size >= 16777216;
    END LOOP;
    entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
    reply := (SELECT string_agg(part, '') FROM unnest(parts) part);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_insert_da509142(INOUT reply bytea, IN app_ text, IN ids text[], IN queues text[], IN ranks bigint[], IN delays double precision[], IN times double precision[], IN secrets text[], IN data bytea[], IN modules text[], IN header_texts text[], IN lock_keys text[], IN entities bytea[], IN dues double precision[], IN capacities bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); next record; current tenure_job_queues; room bigint; is_counted boolean; has_repeat boolean := false; began float8 := clock; first_write float8; placed float8[];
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
    placed := ARRAY(SELECT CASE WHEN lock_key IS NULL AND due IS NULL THEN began + delay + (place - 1) * 1e-06::float8 ELSE tenure_job_place_16e9d36c(app_, lock_key, due, delay, began, (place - 1) * 1e-06::float8) END FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place));
    FOR next IN
        SELECT *, lead(queue) OVER (ORDER BY queue COLLATE "C", place) IS DISTINCT FROM queue AS is_last,
            placed[place] AS at
        FROM unnest(ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues) WITH ORDINALITY job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place)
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
                first_write := coalesce(first_write, date_part('epoch', clock_timestamp()));
                INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT app_, id, queue,
            CASE WHEN coalesce(due > began, delay > 0) THEN 0 WHEN lock_key IS NULL THEN 1
                ELSE 4 END, rank, greatest(next.at, first_write + next.place * 1e-06::float8), began,
            CASE WHEN due > began THEN due WHEN due IS NULL THEN coalesce(scheduled_at, began + delay)
                ELSE coalesce(scheduled_at, began) END,
            secret, arguments, module, headers, lock_key, entity, NULL
        FROM (VALUES (next.id, next.queue, next.rank, next.delay, next.scheduled_at, next.secret, next.arguments, next.module, next.headers, next.lock_key, next.entity, next.due, next.place)) job (id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due, place) WHERE true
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

CREATE PROCEDURE public.tenure_job_join_7b5f386c(INOUT reply bytea, IN app_ text, IN me bigint, IN epoch_ bigint, IN name_ text, IN queues_ text[], IN threads_ bigint, IN ids text[], IN tokens bigint[], IN ttl double precision, IN own_connections bigint, IN limits text, IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); returned bigint := 0; lost bytea; i integer; queue_ text; most bigint; room bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    settings := pg_advisory_xact_lock(me);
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
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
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
            entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
        END IF;
        FOR i, queue_, most IN SELECT place, job.* FROM unnest(ids) WITH ORDINALITY claim (id, place), LATERAL (
                SELECT queue, least((limits::jsonb ->> queue)::bigint,
                    (SELECT max_running FROM tenure_job_queues WHERE app = app_ AND name = queue)) AS max_running
                FROM tenure_jobs WHERE app = app_ AND id = claim.id LIMIT 1) job
            ORDER BY max_running IS NOT NULL, place
        LOOP
            IF most IS NOT NULL THEN
                room := 1;
                PERFORM pg_advisory_xact_lock('tenure_jobs'::regclass::oid::integer, hashtext(app_));
                room := least(room, most - tenure_job_count_running_89ceb8b3(app_, queue_, NULL));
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
    INTO reply FROM tenure_job_workers WHERE abs(clock - beat_at) < ttl;
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_leave_b2551bd5(INOUT reply bytea, IN app_ text, IN me bigint, IN finished_queues text[], IN amounts bigint[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); returned bigint; reported text[]; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    settings := pg_advisory_xact_lock(me);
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
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), 'tenure:JobEnded', 0, 0, '', clock,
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
            entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
        END IF;
    FOR i IN 1 .. cardinality(finished_queues) LOOP
        UPDATE tenure_job_counts SET finished = finished + amounts[i] WHERE app = app_ AND queue = finished_queues[i];
    END LOOP;
    reply := int8send(returned + coalesce(cardinality(keys), 0));
    COMMIT;
END $$;

CREATE FUNCTION public.tenure_job_newest_497e203e(app_ text, name_ text, states bigint[], causes bigint[], most bigint, after_time double precision, after_at double precision, after_id text, below_at double precision, below_id text, prefix bigint) RETURNS SETOF bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); j tenure_jobs; worker text; holder text; whole integer; queue_ text; one bigint; rank_ integer; due float8; job tid; jobs tid[] := '{}';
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
            THEN (SELECT id FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = true ORDER BY holds DESC, at, id LIMIT 1) END, '');
        whole := octet_length(j.arguments);
        IF whole > prefix THEN
            j.arguments := substring(j.arguments FOR prefix::integer);
        END IF;
        RETURN NEXT float8send(clock) || float8send(coalesce(j.started_at, 'NaN')) || boolsend(j.is_cancelled)
            || float8send(coalesce(j.expires_at, 'NaN')) || int4send(j.runs) || int4send(whole)
            || int8send(octet_length(worker)) || textsend(worker) || int8send(octet_length(holder)) || textsend(holder) || int8send(coalesce(octet_length(j.result), 0))
            || coalesce(j.result, '') || float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments;
        size := size + octet_length(j.arguments);
        EXIT WHEN size >= 16777216;
    END LOOP;
END $$;

CREATE FUNCTION public.tenure_job_next_holder_2ccc8083(app_ text, key text) RETURNS tid
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); held float8; first record; due record; floor_ float8 := '-infinity'; lowest float8; entry jsonb; visited bigint;
BEGIN
    entry := nullif(current_setting('tenure.floor_' || (hashtext(concat_ws(' ', 'tenure_jobs_by_lock_key'::regclass::oid, app_, chr(9), key)) & 255), true), '')::jsonb;
    IF entry IS NOT NULL THEN
        IF entry ->> 'line' = concat_ws(' ', concat_ws(' ', 'tenure_jobs_by_lock_key'::regclass::oid, app_, chr(9), key), (SELECT confirmations FROM tenure_job_meta WHERE id > '')) AND clock * 1e6 BETWEEN (entry -> 'time')::bigint AND (entry -> 'end')::bigint
        THEN
            SELECT least((entry -> 'floor')::bigint, min(since::bigint)) / 1e6 INTO floor_
            FROM jsonb_each(entry -> 'open') other (id, since)
            WHERE pg_visible_in_snapshot(id::xid8, pg_current_snapshot());
        ELSE
            entry := NULL;
        END IF;
    END IF;
    visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
    SELECT at INTO held FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = true AND at >= floor_ ORDER BY holds DESC, at, id LIMIT 1;
    SELECT ctid, at, state INTO first FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= floor_ ORDER BY holds DESC, at, id LIMIT 1;
    visited := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - visited;
    IF visited > 200 + coalesce((entry -> 'unavoidable')::bigint, 0) THEN
        lowest := least(held, first.at);
        lowest := least(lowest, date_part('epoch', now()) - 1.0);
        PERFORM set_config('tenure.floor_' || (hashtext(concat_ws(' ', 'tenure_jobs_by_lock_key'::regclass::oid, app_, chr(9), key)) & 255), jsonb_build_object('line', concat_ws(' ', concat_ws(' ', 'tenure_jobs_by_lock_key'::regclass::oid, app_, chr(9), key), (SELECT confirmations FROM tenure_job_meta WHERE id > '')), 'floor', ((lowest) * 1e6)::bigint - 1,
            'time', ((date_part('epoch', now())) * 1e6)::bigint - 1,
            'end', coalesce((entry -> 'end')::bigint, ((clock + 30.0) * 1e6)::bigint - 1),
            'unavoidable', CASE WHEN lowest < floor_ + 1e-5 THEN visited ELSE 0 END,
            'open', coalesce(jsonb_object_agg(id,
                coalesce((entry -> 'open' -> id)::bigint, (entry -> 'time')::bigint - 1000000, 0)), '{}')
            )::text, false)
        FROM (SELECT pg_snapshot_xip(pg_current_snapshot())::text UNION ALL
            SELECT generate_series(pg_snapshot_xmax(pg_current_snapshot())::text::bigint,
                pg_current_xact_id()::text::bigint - 1)::text) others (id);
    END IF;
    IF held IS NOT NULL THEN
        RETURN NULL;
    ELSIF first.state = 0 THEN
        SELECT ctid, at INTO due FROM (SELECT ctid, at, state FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= first.at ORDER BY holds DESC, at, id LIMIT 100
            ) ahead WHERE state <> 0 LIMIT 1;
        IF first.at > clock OR due.at > clock + 0.5 THEN
            RETURN due.ctid;
        END IF;
    END IF;
    RETURN first.ctid;
END $$;

CREATE FUNCTION public.tenure_job_note_skipped_13446965(job tid, at double precision, floor_ double precision) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); 
BEGIN
    IF (floor_ > 0 OR abs(clock - at) > 1.0) AND octet_length(coalesce(current_setting('tenure.skipped', true), '')) < 10000 THEN
        PERFORM set_config('tenure.skipped', concat(coalesce(current_setting('tenure.skipped', true), ''), ' ', job), true);
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION public.tenure_job_now_3372911f(app_ text) RETURNS bytea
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

CREATE FUNCTION public.tenure_job_oldest_failed_7ed0c537(app_ text, queue_ text, most bigint, after_at double precision, after_id text, prefix bigint) RETURNS SETOF bytea
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); j tenure_jobs; worker text; holder text; whole integer; size bigint := 0;
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    FOR j IN SELECT * FROM tenure_jobs WHERE app = app_ AND state = 7 AND queue = queue_ AND (at, id) > (after_at, after_id) ORDER BY at, id LIMIT most LOOP
        IF j.state = 8 THEN
            j.result := NULL;
        END IF;
        worker := coalesce(CASE j.state
            WHEN 3 THEN (
                SELECT format('{"worker": %s}', name) FROM tenure_job_workers WHERE app = app_ AND id = j.owner)
            WHEN 8 THEN j.attempts[cardinality(j.attempts)]::text END, '{}'); holder := coalesce(CASE WHEN j.lock_key IS NOT NULL AND j.state < 6 AND NOT j.holds
            THEN (SELECT id FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = true ORDER BY holds DESC, at, id LIMIT 1) END, '');
        whole := octet_length(j.arguments);
        IF whole > prefix THEN
            j.arguments := substring(j.arguments FOR prefix::integer);
        END IF;
        RETURN NEXT float8send(clock) || float8send(coalesce(j.started_at, 'NaN')) || boolsend(j.is_cancelled)
            || float8send(coalesce(j.expires_at, 'NaN')) || int4send(j.runs) || int4send(whole)
            || int8send(octet_length(worker)) || textsend(worker) || int8send(octet_length(holder)) || textsend(holder) || int8send(coalesce(octet_length(j.result), 0))
            || coalesce(j.result, '') || float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send((j.state)::smallint) || int2send(j.rank) || boolsend(j.holds)
            || int8send(octet_length(j.id)) || textsend(j.id) || int8send(octet_length(j.queue)) || textsend(j.queue) || int8send(octet_length(j.secret)) || textsend(j.secret)
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments;
        size := size + octet_length(j.arguments);
        EXIT WHEN size >= 16777216;
    END LOOP;
END $$;

CREATE FUNCTION public.tenure_job_overview_00063dbe(app_ text, name_ text, with_counts boolean, ttl double precision) RETURNS bytea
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
        FROM tenure_job_workers WHERE app = app_ AND abs(clock - beat_at) < ttl ORDER BY joined_at, id),
        ARRAY(SELECT json_build_array(queue, count(*), (clock - min(at))::numeric) FROM (
            SELECT queue, at FROM tenure_jobs WHERE app = app_ AND with_counts AND state = 0 AND expires_at IS NULL AND at <= clock
            ORDER BY state, expires_at, at) overdue GROUP BY queue),
        ARRAY(SELECT json_build_array(queue, count(*), avg(at - started_at)::numeric) FROM (
            SELECT queue, at, started_at FROM tenure_jobs WHERE app = app_ AND state = 8 AND expires_at IS NULL AND with_counts ORDER BY state, expires_at, at) done GROUP BY queue)
    )::text);
END $$;

CREATE FUNCTION public.tenure_job_page_274d2bcb(app_ text, queue_ text, one bigint, most bigint, after_rank bigint, after_at double precision, after_id text) RETURNS bytea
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
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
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
            || int8send(octet_length(coalesce(j.message_id, ''))) || textsend(coalesce(j.message_id, '')) || int8send(octet_length(coalesce(j.module, ''))) || textsend(coalesce(j.module, '')) || int8send(octet_length(coalesce(j.headers, ''))) || textsend(coalesce(j.headers, '')) || int8send(octet_length(coalesce(j.lock_key, ''))) || textsend(coalesce(j.lock_key, '')) || int8send(octet_length(coalesce(split_part(j.unique_key, chr(9), 1), ''))) || textsend(coalesce(split_part(j.unique_key, chr(9), 1), '')) || int8send(octet_length(coalesce(array_to_json(j.attempts)::text, '[]'))) || textsend(coalesce(array_to_json(j.attempts)::text, '[]'))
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

CREATE FUNCTION public.tenure_job_place_16e9d36c(app_ text, key text, due double precision, delay double precision, began double precision, step double precision) RETURNS double precision
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    SET jit TO 'off'
    AS $$
DECLARE clock float8 := date_part('epoch', clock_timestamp()); may_read boolean; free float8; last float8;
BEGIN
    IF key IS NOT NULL AND due IS NULL AND delay = 0 THEN
        IF NOT (current_setting('transaction_isolation') <> 'serializable') OR (SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= began ORDER BY holds DESC, at, id LIMIT 1) IS NULL THEN
            RETURN began + step;
        END IF;
    END IF;
    may_read := (current_setting('transaction_isolation') <> 'serializable');
    IF due > began THEN
        free := due;
        WHILE may_read LOOP
            SELECT at INTO last FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                AND at BETWEEN free AND free + 0.01 AND scheduled_at = due
            ORDER BY expires_at DESC, at DESC LIMIT 1;
            EXIT WHEN NOT FOUND;
            free := last + 1e-06::float8;
        END LOOP;
        IF due <= clock AND key IS NOT NULL AND may_read THEN
            free := greatest(free, (SELECT (SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= due AND state + 0 <> 0
            ORDER BY holds, at DESC, id DESC LIMIT 1) FROM (SELECT ctid, at, state FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= due ORDER BY holds DESC, at, id LIMIT 100
            ) ahead WHERE state <> 0 LIMIT 1) + 1e-06::float8);
        END IF;
        RETURN free + delay;
    ELSIF due IS NULL AND delay > 0 THEN
        RETURN began + delay + step;
    ELSIF key IS NOT NULL AND may_read THEN
        last := (SELECT (SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= began AND state + 0 <> 0
            ORDER BY holds, at DESC, id DESC LIMIT 1) FROM (SELECT ctid, at, state FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= began ORDER BY holds DESC, at, id LIMIT 100
            ) ahead WHERE state <> 0 LIMIT 1);
    END IF;
    RETURN greatest(began, last + 1e-06::float8) + step;
END $$;

CREATE FUNCTION public.tenure_job_queue_ids_3a6a0a96(app_ text) RETURNS bytea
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

CREATE FUNCTION public.tenure_job_queue_of_failed_6f2fe738(app_ text, id_ text) RETURNS bytea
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

CREATE FUNCTION public.tenure_job_queues_4b56224f(app_ text, name_ text, ttl double precision) RETURNS bytea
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
        FROM tenure_job_workers WHERE app = app_ AND abs(clock - beat_at) < ttl ORDER BY joined_at, id))::text);
END $$;

CREATE PROCEDURE public.tenure_job_release_32551514(INOUT reply bytea, IN app_ text, IN ids text[], IN delays double precision[], IN dues double precision[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); next record; own float8; left_ float8; at_ float8; lowest float8; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;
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
    IF array_remove(delays, 0) <> '{}' THEN
        PERFORM pg_advisory_xact_lock('tenure_job_workers'::regclass::oid::integer, hashtext(app_));
    END IF;
    settings := set_config('synchronous_commit', 'off', true) || pg_current_xact_id();
    FOR i IN 1 .. cardinality(ids) LOOP
        clock := greatest(date_part('epoch', clock_timestamp()), clock + 1e-06::float8);
        SELECT ctid, lock_key, enqueued_at, CASE WHEN (lock_key IS NOT NULL AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END)) THEN (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END) END AS rank INTO next
        FROM tenure_jobs WHERE app = app_ AND id = ids[i] AND state + 0 = 0 AND runs = 0 AND at > clock
        FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        IF delays[i] IS DISTINCT FROM 0 AND next.lock_key IS NOT NULL THEN
            keys := keys || next.lock_key;
        END IF;
        IF delays[i] IS NULL THEN
            DELETE FROM tenure_jobs WHERE ctid = next.ctid;
            CONTINUE;
        END IF;
        own := coalesce(dues[i], next.enqueued_at + delays[i]);
        left_ := coalesce(dues[i], next.enqueued_at + delays[i] + i * 1e-06::float8 * sign(delays[i])) - clock;
        at_ := CASE WHEN left_ > 0 AND dues[i] IS NULL THEN clock + left_
            WHEN left_ > 0 OR next.rank IS NULL THEN tenure_job_place_16e9d36c(app_, next.lock_key, dues[i], 0, clock, 0)
            ELSE coalesce((SELECT (SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = next.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= clock + 0.5 AND state + 0 <> 0
            ORDER BY holds, at DESC, id DESC LIMIT 1) FROM (SELECT ctid, at, state FROM tenure_jobs WHERE app = app_ AND lock_key = next.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= clock + 0.5 ORDER BY holds DESC, at, id LIMIT 100
            ) ahead WHERE state <> 0 LIMIT 1) + 1e-06::float8 + 0, own + next.rank) END;
        lowest := least(lowest, at_);
        UPDATE tenure_jobs SET at = at_,
            state = CASE WHEN left_ > 0 THEN 0 WHEN lock_key IS NULL THEN 1 ELSE 4 END
        WHERE ctid = next.ctid;
    END LOOP;
    IF keys IS NOT NULL THEN
        entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
    END IF;
    IF lowest < clock - 1.0 THEN
        UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
    END IF;
    reply := int8send(((holder_ids IS NOT NULL OR lowest < clock - 0.25) IS TRUE)::integer);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_release_held_2e0c62b3(INOUT reply bytea, IN app_ text, IN ids text[], IN token_ bigint, IN lock_timeout public.tenure_job_lock_timeout)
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
    UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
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

CREATE PROCEDURE public.tenure_job_retry_e3267b35(INOUT reply bytea, IN app_ text, IN queue_ text, IN id_ text, IN started double precision, IN room bigint, IN most bigint, IN lock_timeout public.tenure_job_lock_timeout)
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
            rank = 0, failures = 0, crashes = 0, at = tenure_job_place_16e9d36c(app_, lock_key, NULL, 0, date_part('epoch', clock_timestamp()), 1e-06::float8) WHERE ctid = (SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND state + 0 = 7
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
            ORDER BY at, id LIMIT least(room, most) FOR NO KEY UPDATE
        LOOP
            UPDATE tenure_jobs SET state = CASE WHEN lock_key IS NULL THEN 1 ELSE 4 END,
            rank = 0, failures = 0, crashes = 0, at = tenure_job_place_16e9d36c(app_, lock_key, NULL, 0, date_part('epoch', clock_timestamp()), 1e-06::float8) WHERE ctid = job;
            n := n + FOUND::integer;
        END LOOP;
        IF n = room AND n > 0 THEN
            UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_;
        END IF;
    END IF;
    reply := float8send(coalesce(started, clock)) || int8send(coalesce(room - n, 0)) || int8send(n);
    COMMIT;
END $$;

CREATE PROCEDURE public.tenure_job_survey_e75e2e72(INOUT reply bytea, IN app_ text, IN looked double precision, IN since double precision, IN queues text[], IN lows bigint[], IN highs bigint[], IN floors double precision[], IN lock_timeout public.tenure_job_lock_timeout)
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text; clock float8 := date_part('epoch', clock_timestamp()); due float8; promoted bigint := 0; visited bigint; head record; last text := ''; heads bytea[] := '{}';
    incoming float8; is_urgent boolean := false; is_due boolean; has_lowered boolean; keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint; jobs tid[]; reached float8; seen bigint := 0;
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
    is_due := due <= clock;
    IF is_due THEN
        visited := visited - (pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass));
        settings := set_config('synchronous_commit', 'off', true);
        clock := date_part('epoch', clock_timestamp());
        jobs := ARRAY(SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL AND at >= since AND at BETWEEN due AND clock ORDER BY state, expires_at, at LIMIT 1000
            FOR NO KEY UPDATE SKIP LOCKED);
        has_lowered := EXISTS (SELECT FROM tenure_jobs WHERE ctid = ANY (jobs) AND (lock_key IS NOT NULL AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END)));
        UPDATE tenure_jobs j SET state = CASE WHEN at > clock THEN 0 WHEN lock_key IS NOT NULL AND NOT holds THEN 4
        WHEN crashes >= 2 THEN 2 ELSE 1 END, at = CASE WHEN lock_key IS NULL OR holds THEN at
            ELSE coalesce((SELECT (SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= clock + 0.5 AND state + 0 <> 0
            ORDER BY holds, at DESC, id DESC LIMIT 1) FROM (SELECT ctid, at, state FROM tenure_jobs WHERE app = app_ AND lock_key = j.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at >= clock + 0.5 ORDER BY holds DESC, at, id LIMIT 100
            ) ahead WHERE state <> 0 LIMIT 1) + 1e-06::float8 + (at - due), CASE WHEN (lock_key IS NOT NULL AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END)) THEN (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) ELSE at END) END
        WHERE ctid = ANY (jobs);
        GET DIAGNOSTICS promoted = ROW_COUNT;
        SELECT at INTO due FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL AND at >= since AND at >= due ORDER BY state, expires_at, at LIMIT 1;
        visited := visited + pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass);
        IF has_lowered THEN
            since := '-infinity';
            UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
        END IF;
    END IF;
    SELECT at INTO incoming FROM tenure_jobs WHERE app = app_ AND state = 4 AND expires_at IS NULL AND at >= since ORDER BY state, expires_at, at LIMIT 1;
    IF FOUND THEN
        visited := visited - (pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass));
        IF is_due THEN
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
        entries := pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass);
        WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = CASE WHEN crashes >= 2 THEN 2 ELSE 1 END WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint THEN tenure_job_next_holder_2ccc8083(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = 0 THEN tenure_job_next_holder_2ccc8083(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND lock_key IS NOT NULL AND (state < 6 OR holds) ORDER BY holds DESC, at, id LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND (
                SELECT at FROM tenure_jobs WHERE app = app_ AND lock_key = chosen.lock_key AND lock_key IS NOT NULL AND (state < 6 OR holds) AND holds = false AND at < chosen.at + 20.5 AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = 0 AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + 20.5) ORDER BY state, expires_at, at LIMIT 1))
                AND state + 0 = 0 AND (runs = 0 AND at - enqueued_at BETWEEN 19.99 AND 20.5
    AND at - scheduled_at > CASE WHEN at - enqueued_at < 20.24 THEN 10.0 ELSE 0.25 END) AND (CASE WHEN at - enqueued_at < 20.24 THEN enqueued_at ELSE scheduled_at END + (at - enqueued_at - CASE WHEN at - enqueued_at < 20.24 THEN 20.0 ELSE 20.25 END)) < chosen.at
                ORDER BY holds DESC, at, id LIMIT 1) IS NULL
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;
        IF pg_stat_get_xact_tuples_returned('tenure_jobs_by_lock_key'::regclass) - entries > 200 * cardinality(keys) THEN
            PERFORM set_config('tenure.floors_until', (((clock + 30.0) * 1e6)::bigint - 1)::text, false);
        END IF;
        UPDATE tenure_jobs SET state = 5 WHERE ctid = ANY (jobs);
        is_urgent := holder_ids IS NOT NULL OR seen = 50000;
        IF cardinality(jobs) = 1000 THEN
            SELECT at INTO incoming FROM tenure_jobs WHERE app = app_ AND state = 4 AND expires_at IS NULL AND at >= incoming ORDER BY state, expires_at, at LIMIT 1;
        ELSE
            incoming := NULL;
        END IF;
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

INSERT INTO public.tenure_epochs VALUES (1799079981577679, 1);

INSERT INTO public.tenure_job_counts VALUES ('shop', 'cron:report', 0, 0);
INSERT INTO public.tenure_job_counts VALUES ('shop', 'ship', 2, 0);
INSERT INTO public.tenure_job_counts VALUES ('reports', 'export', 0, 0);
INSERT INTO public.tenure_job_counts VALUES ('mailer', 'send', 0, 0);
INSERT INTO public.tenure_job_counts VALUES ('mailer', 'rate:send', 1799079981808793, 0);

INSERT INTO public.tenure_job_meta VALUES (1, '9b67c1e802f17292', 3);

INSERT INTO public.tenure_job_queues VALUES ('shop', 'cron:report', 1, 1799079981.72607, 40, NULL, 1, NULL, false, '');
INSERT INTO public.tenure_job_queues VALUES ('shop', 'ship', 2, 1799079981.72607, 500, NULL, NULL, 50, false, '{"ttl": 20}');
INSERT INTO public.tenure_job_queues VALUES ('reports', 'export', 3, 1799079981.758203, 100, NULL, NULL, NULL, true, '');
INSERT INTO public.tenure_job_queues VALUES ('mailer', 'send', 4, 1799079981.813128, 100, NULL, NULL, NULL, false, '');

INSERT INTO public.tenure_job_workers VALUES ('shop', 7, 1, 1799079981.744688, 1799079981.75223, 1799079981.744688, '2027-01-04 16:26:21.31799+00', 16486, 4, '"east:1"', '{ship}');
INSERT INTO public.tenure_job_workers VALUES ('reports', 8, 1, 1799079981.766205, 1799079981.766205, 1799079981.766205, '2027-01-04 16:26:21.31799+00', 16486, 4, '"west:2"', '{export}');

INSERT INTO public.tenure_jobs VALUES (1591000000, 1590999998, 1590999999, NULL, NULL, 0, 0, 0, 6, 0, false, false, 'shop', 'held', 'ship', '', NULL, NULL, NULL, NULL, NULL, NULL, 'source', 5, false, NULL, NULL, NULL, '{}', NULL, '\x81a56f72646572c45983a46974656da468656c64a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (1591000000, 1590999998, 1590999999, NULL, NULL, 0, 0, 0, 1, 0, false, false, 'shop', 'ready', 'ship', 'order', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{}', NULL, '\x81a56f72646572c45a83a46974656da57265616479a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (4702000000, 1590999998, 1590999999, NULL, NULL, 0, 1, 0, 0, 0, false, false, 'shop', 'scheduled', 'ship', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{}', NULL, '\x81a56f72646572c45e83a46974656da97363686564756c6564a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (1591000000, 1590999998, 1590999999, NULL, NULL, 0, 0, 2, 2, 0, false, false, 'shop', 'suspect', 'ship', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"{\"error_type\": \"\", \"error\": \"\", \"location\": \"\", \"traceback\": \"\", \"worker\": \"east:1\", \"started_at\": 1591000000.0, \"ended_at\": 1591000001.0, \"crashed\": true}","{\"error_type\": \"\", \"error\": \"\", \"location\": \"\", \"traceback\": \"\", \"worker\": \"east:1\", \"started_at\": 1591000000.0, \"ended_at\": 1591000001.0, \"crashed\": true}"}', NULL, '\x81a56f72646572c45c83a46974656da773757370656374a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (1591000000, 1590999998, 1590999999, NULL, NULL, 0, 0, 0, 1, -3, false, false, 'shop', 'urgent', 'ship', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{}', NULL, '\x81a56f72646572c45b83a46974656da6757267656e74a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (1591000000, 1590999998, 1590999999, 1799079981.747638, 7, 1, 0, 0, 3, -7, false, false, 'shop', 'running', 'ship', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{}', NULL, '\x81a56f72646572c45c83a46974656da772756e6e696e67a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (1799079981.749896, 1590999998, 1590999999, 1799079981.747638, NULL, 1, 0, 0, 8, -9, false, false, 'shop', 'succeeded', 'ship', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"{\"worker\": \"east:1\"}"}', NULL, '\x');
INSERT INTO public.tenure_jobs VALUES (1799079981.749896, 1590999998, 1590999999, 1799079981.747638, NULL, 1, 1, 0, 7, -8, false, false, 'shop', 'failed', 'ship', '', NULL, NULL, NULL, NULL, NULL, '1-2-3', NULL, NULL, NULL, NULL, NULL, NULL, '{"{\"error_type\": \"KeyError\", \"error\": \"KeyError: ''\\u00e9\\u0000''\", \"location\": \"shop.py:7 in ship\", \"traceback\": \"a\\nb\", \"worker\": \"east:1\", \"started_at\": 1799079981.74764, \"ended_at\": 1799079981.7499, \"crashed\": false}"}', NULL, '\x81a56f72646572c45b83a46974656da66661696c6564a87175616e7469747902a95f5f756e7365745f5f81a6736368656d61c72f0193c4082a8a8d79a4859fb581a17291009193a54f7264657282a46974656d80a87175616e7469747981a164c40101c2');
INSERT INTO public.tenure_jobs VALUES (1799079981.767373, 1799079981.758203, 1799079981.758203, 1799079981.766761, NULL, 1, 0, 0, 8, 0, false, false, 'reports', 'kept', 'export', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 4910079981.767373, '{"{\"worker\": \"west:2\"}"}', '\xa26f6b', '\x80');
INSERT INTO public.tenure_jobs VALUES (4910079981.767374, 1799079981.758203, 1799079981.758203, 1799079981.766761, NULL, 1, 0, 0, 0, 0, false, false, 'reports', 'declined', 'export', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x4974206c61636b73202778272e', '\x80');
INSERT INTO public.tenure_jobs VALUES (1799079981.772228, 1799079981.758203, 1799079981.758203, NULL, NULL, 0, 0, 0, 9, 0, false, true, 'reports', 'cancelled', 'export', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 1799684781.772228, NULL, NULL, '\x80');
INSERT INTO public.tenure_jobs VALUES (1799079981.7641392, 1799079981.758203, 1799079981.758203, 1799079981.766761, 8, 1, 0, 0, 3, 0, false, true, 'reports', 'flagged', 'export', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x80');
INSERT INTO public.tenure_jobs VALUES (1799079981.81686, 1799079981.813128, 1799079981.813128, NULL, NULL, 0, 0, 0, 1, 0, false, false, 'mailer', 'next', 'send', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x80');
INSERT INTO public.tenure_jobs VALUES (1799079981.836014, 1799079981.813128, 1799079981.813128, 1799079981.828793, NULL, 1, 0, 0, 8, 0, false, false, 'mailer', 'sent', 'send', '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"{\"worker\": \"north:3\"}"}', NULL, '\x');

INSERT INTO public.tenure_run VALUES (1799079981577679, '2027-01-04 16:26:21.31799+00', '726');

INSERT INTO public.tenure_store VALUES (1, 'adaaae9afc00f5bb', 1);

SELECT pg_catalog.setval('public.tenure_leases_owner_seq', 1, false);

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
