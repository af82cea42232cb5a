//! Collections on host processes that are killed, cut off, short of disk space, restored or wrong about the time.

mod backup;
mod clock;
mod full_disk;
mod kills;
mod partition;
pub(crate) mod scenario;
mod writers;
mod zones;
