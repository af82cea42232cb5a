//! Parses the replies of a Redis server to `INFO`.

use redis::Value as Reply;

use super::text;

/// Returns the value of the field `name`.
pub(super) fn field<'r>(info: &'r Reply, name: &str) -> Option<&'r str> {
    text(info)?.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Whether the `replication` section describes a replica.
pub(in super::super) fn is_replica(info: &Reply) -> bool {
    field(info, "role").is_some_and(|role| role != "master")
}

/// Returns the eviction policy from the `memory` section, or `None` if the server never evicts keys.
pub(super) fn eviction_policy(info: &Reply) -> Option<&str> {
    let is_limited = field(info, "maxmemory") != Some("0");
    field(info, "maxmemory_policy").filter(|policy| is_limited && *policy != "noeviction")
}
