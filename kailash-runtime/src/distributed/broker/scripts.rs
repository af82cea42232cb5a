//! Lua scripts for the operations that Redis must run atomically.
//!
//! A key called "queue" below is one of the streams of a queue.
//!
//! If a queue has lost its consumer group because Redis lost its data, no worker holds any task, and `pcall` returns no
//! entries.

/// Builds a script that counts the tasks it fetches against the rate limit of the queue.
///
/// The limiter is the generic cell rate algorithm (ITU-T I.371). It uses the clock of Redis, so that all workers share
/// one count. The first key holds the limit, with all values in µs. `step` is the interval per task, `slack` is the
/// burst tolerance, and `due` is the theoretical time of the next task. A caller with precedence may exceed the
/// tolerance by `early`; other callers then wait longer.
macro_rules! limited {
    ($script:literal) => {
        concat!(
            r"
local limit = redis.call('HMGET', KEYS[1], 'step', 'slack', 'due')
local step, slack, now, due, early = tonumber(limit[1]), tonumber(limit[2]), 0, 0, 0
if step then
  early = slack + step
  local time = redis.call('TIME')
  now = time[1] * 1000000 + time[2]
  due = math.max(now, tonumber(limit[3]) or 0)
  -- `due` exceeds this bound only if the clock was set back.
  if due > now + slack + step + early + 1 then due = now end
end
local function allowed(max_count, ahead)
  if not step then return max_count end
  return math.max(0, math.min(max_count, math.floor((now + slack + ahead - due) / step) + 1))
end
local function count(taken)
  if step and taken > 0 then
    -- A full broker rejects this write. Fetch the tasks anyway, because completing them frees memory.
    redis.pcall('HSET', KEYS[1], 'due', string.format('%.0f', due + taken * step))
  end
end
",
            $script
        )
    };
}

/// Fetches new tasks from a queue in the given order of priorities, as many as the rate limit allows.
///
/// Returns four values. The first is the number of tasks allowed. The second is the delay in ms until a task is
/// allowed, or -1 without a limit. The third holds the tasks by stream. The fourth holds the last id of each stream, if
/// there is a limit but no task.
///
/// KEYS: limit, the streams of the queue. ARGV: group, worker, maximum count, then pairs of stream index and count.
pub(in super::super) const FETCH_TASKS: &str = limited!(
    r"
local quota = allowed(tonumber(ARGV[3]), 0)
local left, taken, last = quota, {}, {}
for i = 4, #ARGV, 2 do
  local max_count = math.min(left, tonumber(ARGV[i + 1]))
  if max_count > 0 then
    local stream = KEYS[1 + ARGV[i]]
    local read = redis.pcall('XREADGROUP', 'GROUP', ARGV[1], ARGV[2], 'COUNT', max_count, 'STREAMS', stream, '>')
    if read and read.err then
      if #taken == 0 then return read end
      break
    end
    if read then
      taken[#taken + 1] = read[1]
      left = left - #read[1][2]
    end
  end
end
count(quota - left)
if not step then return { quota, -1, taken, last } end
if quota == 0 then return { quota, math.ceil((due - slack - now) / 1000), taken, last } end
if left == quota then
  for i = 2, #KEYS do
    local info = redis.call('XINFO', 'STREAM', KEYS[i])
    for field = 1, #info, 2 do
      if info[field] == 'last-generated-id' then last[#last + 1] = info[field + 1] end
    end
  end
end
return { quota, 0, taken, last }
"
);

/// Reclaims tasks of one stream whose lease has expired, as many as the rate limit allows. They have precedence over
/// new tasks, which would otherwise use up the limit.
///
/// KEYS: limit, stream. ARGV: group, worker, lease in ms, then the ids.
pub(in super::super) const RECLAIM_TASKS: &str = limited!(
    r"
local max_count = allowed(#ARGV - 3, early)
if max_count == 0 then return {} end
local claimed = redis.call('XCLAIM', KEYS[2], ARGV[1], ARGV[2], ARGV[3], unpack(ARGV, 4, 3 + max_count))
count(#claimed)
return claimed
"
);

/// Completes the tasks of one queue that this worker still holds, and adds their replies. Returns for each task whether
/// the worker held it.
///
/// The reply stream of a lost driver expires after a day. The script deletes the task first, because a full broker
/// accepts a write that follows a deletion. Completing tasks can therefore always free memory.
///
/// KEYS: queue, replies. ARGV: group, worker, then id and reply of each task.
pub(in super::super) const COMPLETE_TASKS: &str = r"
local done = {}
for i = 3, #ARGV, 2 do
  local held = redis.pcall('XPENDING', KEYS[1], ARGV[1], ARGV[i], ARGV[i], 1, ARGV[2])
  if #held == 1 then
    redis.call('XACK', KEYS[1], ARGV[1], ARGV[i])
    redis.call('XDEL', KEYS[1], ARGV[i])
    redis.call('XADD', KEYS[2], '*', 'r', ARGV[i + 1])
  end
  done[#done + 1] = #held
end
redis.call('EXPIRE', KEYS[2], 86400)
return done
";

/// Enqueues an at-most-once task idempotently. Returns its entry id, or nil if the broker may have received the task
/// before and then lost it.
///
/// Each lost connection starts a new epoch of the driver. The markers record the epoch in which they were created. A
/// task that may have arrived in an earlier epoch is in doubt.
///
/// KEYS: queue, markers. ARGV: task, call, TTL of the markers in seconds, the epoch of the first send, 1 if that send
/// may have arrived.
pub(in super::super) const ADD_ONCE: &str = r"
local mark = redis.call('HGET', KEYS[2], ARGV[2])
if mark then return string.match(mark, '^%S+') end
local since = tonumber(redis.call('HGET', KEYS[2], 'since'))
if ARGV[5] == '1' and not (since and since <= tonumber(ARGV[4])) then return false end
local id = redis.call('XADD', KEYS[1], '*', 't', ARGV[1])
redis.call('HSET', KEYS[2], ARGV[2], id)
redis.call('HSETNX', KEYS[2], 'since', ARGV[4])
redis.call('EXPIRE', KEYS[2], ARGV[3])
return id
";

/// Marks an at-most-once task as started.
///
/// Returns 1 if the task may start, and 2 if a worker has started it before. Returns 0 if this worker does not hold it.
/// Also returns 0 for a duplicate or cancelled task, and deletes that task.
///
/// KEYS: queue, markers. ARGV: group, worker, id, call, a unique token.
pub(in super::super) const START_ONCE: &str = r"
local held = redis.pcall('XPENDING', KEYS[1], ARGV[1], ARGV[3], ARGV[3], 1, ARGV[2])
if #held == 0 then return 0 end
local mark = redis.call('HGET', KEYS[2], ARGV[4])
local started = ARGV[3] .. ' ' .. ARGV[5]
if mark == ARGV[3] or mark == started then
  redis.call('XCLAIM', KEYS[1], ARGV[1], ARGV[2], 0, ARGV[3], 'JUSTID')
  redis.call('HSET', KEYS[2], ARGV[4], started)
  return 1
end
if mark and string.match(mark, '^%S+') == ARGV[3] then return 2 end
redis.call('XACK', KEYS[1], ARGV[1], ARGV[3])
redis.call('XDEL', KEYS[1], ARGV[3])
return 0
";

/// Takes a task out of its queue. A worker that holds it can then neither start nor complete it.
///
/// Returns nil if the queue does not have the task. Otherwise returns two values: 1 if it is an at-most-once task that
/// has started, and the number of workers that have held it.
///
/// KEYS: queue, markers. ARGV: group, id, call.
pub(in super::super) const WITHDRAW_TASK: &str = r"
local held = redis.pcall('XPENDING', KEYS[1], ARGV[1], ARGV[2], ARGV[2], 1)
if redis.call('XDEL', KEYS[1], ARGV[2]) == 0 then return false end
redis.pcall('XACK', KEYS[1], ARGV[1], ARGV[2])
local mark = redis.call('HGET', KEYS[2], ARGV[3])
redis.call('HDEL', KEYS[2], ARGV[3])
local has_started = mark and string.find(mark, ' ')
return { has_started and 1 or 0, #held == 1 and held[1][4] or 0 }
";

/// Renews the leases on the tasks of one queue that this worker still holds. Returns for each task whether the worker
/// holds it.
///
/// KEYS: queue. ARGV: group, worker, then the ids.
pub(in super::super) const RENEW_LEASES: &str = r"
local held = {}
for i = 3, #ARGV do
  local mine = redis.pcall('XPENDING', KEYS[1], ARGV[1], ARGV[i], ARGV[i], 1, ARGV[2])
  if #mine == 1 then
    redis.call('XCLAIM', KEYS[1], ARGV[1], ARGV[2], 0, ARGV[i], 'JUSTID')
  end
  held[#held + 1] = #mine
end
return held
";

/// Removes consumers without pending tasks from the group of one queue: the named worker, and workers that have been
/// idle too long. A live worker that is removed rejoins when it next fetches a task.
///
/// KEYS: queue. ARGV: group, worker, maximum idle time in ms.
pub(in super::super) const REMOVE_CONSUMERS: &str = r"
for _, fields in ipairs(redis.call('XINFO', 'CONSUMERS', KEYS[1], ARGV[1])) do
  local worker = {}
  for i = 1, #fields, 2 do worker[fields[i]] = fields[i + 1] end
  if worker.pending == 0 and (worker.name == ARGV[2] or worker.idle > tonumber(ARGV[3])) then
    redis.call('XGROUP', 'DELCONSUMER', KEYS[1], ARGV[1], worker.name)
  end
end
";

/// Releases the unstarted tasks of one queue that this worker still holds. Other workers can reclaim them at once, and
/// the delivery does not count as a lost worker.
///
/// KEYS: queue. ARGV: group, worker, lease in ms, then the ids.
pub(in super::super) const RELEASE_TASKS: &str = r"
for i = 4, #ARGV do
  local held = redis.pcall('XPENDING', KEYS[1], ARGV[1], ARGV[i], ARGV[i], 1, ARGV[2])
  if #held == 1 then
    local count = math.max(held[1][4] - 1, 0)
    redis.call('XCLAIM', KEYS[1], ARGV[1], 'nobody', 0, ARGV[i], 'IDLE', ARGV[3], 'RETRYCOUNT', count, 'JUSTID')
  end
end
";
