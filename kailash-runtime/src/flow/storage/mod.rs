//! What a flow keeps on disk: ledgers, the commit log, dead letters and the record of its end.

pub(super) mod codec;
pub(super) mod completion;
pub(super) mod dead_letters;
pub(super) mod dedup;
pub(super) mod disk_writes;
pub(super) mod durable;
pub(super) mod router;
