//! What a server reports about itself in replies to `INFO`.

use redis::Value as Reply;

use super::text;

/// The value of the field `name`.
pub(super) fn field<'r>(info: &'r Reply, name: &str) -> Option<&'r str> {
    text(info)?.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Whether the section `replication` is that of a replica.
pub(in super::super) fn is_replica(info: &Reply) -> bool {
    field(info, "role").is_some_and(|role| role != "master")
}

/// The policy by which the server evicts keys when it is full, from the section `memory`; none if it never does.
pub(super) fn eviction_policy(info: &Reply) -> Option<&str> {
    let is_limited = field(info, "maxmemory") != Some("0");
    field(info, "maxmemory_policy").filter(|policy| is_limited && *policy != "noeviction")
}
