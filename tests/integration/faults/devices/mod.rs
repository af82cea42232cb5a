//! A device and its hub as processes that lose their link, their disk space, their files or the right time.
//!
//! Each test ends with the check that the hub has each result exactly once that the device has acknowledged.

mod backups;
mod client;
mod clock;
mod edits;
mod full_disks;
mod idle;
mod kills;
mod link;
mod offline;
mod outbox;
mod rejections;
mod relay;
mod scenario;
mod torn_files;
mod two_hubs;

use rand::{SeedableRng, rngs::StdRng};

/// Returns the number in the environment variable `name`, if it is set.
fn number_from_env(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is no number: {text}")))
}

fn seeded_rng() -> StdRng {
    StdRng::seed_from_u64(number_from_env("KAILASH_SEED").unwrap_or(1))
}
