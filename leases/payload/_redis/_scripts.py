"""Lua scripts for atomic updates. They are short, so each call sends them instead of relying on the script cache.

KEYS are lease hashes. A hash is a lease only if it has a `ttl` field, in seconds.
"""

_DROP = """
local function drop(key, name)
  local record = redis.call('HGET', key, '+' .. name)
  local mark, pieces = string.match(record or '', '^%d+ (%x+) (%d%d?%d?) ')
  for number = 1, tonumber(pieces or 0) do redis.call('HDEL', key, '.' .. mark .. ':' .. number) end
  redis.call('HDEL', key, '=' .. name)
  return redis.call('HDEL', key, '+' .. name)
end
"""

# The milliseconds are built as text, because Redis 7.2 formats a large Lua number with an exponent (Redis #13113).
GRANT = b"""
if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
redis.call('HSET', KEYS[1], 'ttl', ARGV[1])
local expiry = redis.pcall('PEXPIRE', KEYS[1], ARGV[1] .. '000')
if type(expiry) == 'table' then
  redis.call('HDEL', KEYS[1], 'ttl')
  return expiry
end
return 1
"""
"""ARGV: the TTL. Returns 0 if the ID is taken. If PEXPIRE is denied, it removes the key, which would never expire."""

KEEP_ALIVE = b"""
local answers = {}
for number, key in ipairs(KEYS) do
  local ttl = redis.pcall('HGET', key, 'ttl')
  if type(ttl) == 'table' and not string.find(ttl.err, 'WRONGTYPE') then return ttl end
  answers[number] = type(ttl) == 'string' and redis.call('PEXPIRE', key, ttl .. '000') == 1 and tonumber(ttl) or 0
end
return answers
"""
"""Returns each lease's TTL, or 0 if it does not exist."""

TIME_TO_LIVE = b"""
return {redis.call('HGET', KEYS[1], 'ttl'), redis.call('PTTL', KEYS[1])}
"""
"""Returns the TTL in seconds and the remaining time in milliseconds."""

PUT = (
    _DROP
    + """
local ttl = redis.call('HGET', KEYS[1], 'ttl')
if not ttl then return 0 end
local room = redis.pcall('HSET', KEYS[1], 'ttl', ttl)
if type(room) == 'table' and room.err then return room end
local at = 1
while at <= #ARGV do
  local name, record, count = ARGV[at], ARGV[at + 1], tonumber(ARGV[at + 2])
  drop(KEYS[1], name)
  redis.call('HSET', KEYS[1], '+' .. name, record)
  for field = at + 3, at + 1 + 2 * count, 2 do redis.call('HSET', KEYS[1], ARGV[field], ARGV[field + 1]) end
  at = at + 3 + 2 * count
end
return 1
"""
).encode()
"""ARGV, per value: name, descriptor, field count, then field and content pairs.

Returns 0 if the lease is missing. The first write is a no-op, so that a full Redis fails before anything changes.
"""

CLEAR = (
    _DROP
    + """
if redis.call('HEXISTS', KEYS[1], 'ttl') == 0 then return 0 end
for _, name in ipairs(ARGV) do drop(KEYS[1], name) end
return 1
"""
).encode()
"""Deletes old versions before an `HSET` in the same transaction.

Large values bypass `PUT` because Lua copies its arguments several times. ARGV: the names. Returns 0 if the lease is
missing.
"""

CHECK = b"""
if redis.call('HEXISTS', KEYS[1], 'ttl') == 1 then return 1 end
for _, field in ipairs(ARGV) do redis.call('HDEL', KEYS[1], field) end
return 0
"""
"""Rolls back that `HSET` and returns 0 if the lease is missing.

ARGV: the fields that were set. Neither `CLEAR` nor `CHECK` allocates, so a full Redis rejects the whole transaction.
"""

DELETE = (
    _DROP
    + """
local deleted = 0
for _, name in ipairs(ARGV) do deleted = deleted + drop(KEYS[1], name) end
return deleted
"""
).encode()
"""ARGV: the names. Returns the number of values deleted."""
