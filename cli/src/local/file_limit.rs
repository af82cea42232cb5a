//! The limit on the open files of this process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Not the hard limit itself: it may be a billion, and some child processes close every descriptor up to the limit.
const TARGET_LIMIT: u64 = 65_536;

/// Raises the soft limit. The usual 1,024 are fewer than the connections of a host, or the files of a large flow.
pub(crate) fn raise() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Some(limit.maximum.map_or(TARGET_LIMIT, |maximum| maximum.min(TARGET_LIMIT)));
    if limit.current.is_some() && limit.current < raised {
        // Most commands need few files, and a listener with the lower limit closes idle connections earlier.
        setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).unwrap_or_default();
    }
}
