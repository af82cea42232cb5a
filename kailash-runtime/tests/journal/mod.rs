//! Tests of journaled runs: across power losses, completed nodes never run again and effects happen once.
#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

mod blobs;
mod disk_faults;
mod end_recorder;
mod fixtures;
mod retry;
mod suspended;
mod versions;
