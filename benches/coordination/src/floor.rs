//! The disk baseline: sequential 256-byte appends, each followed by a sync.

use std::{
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use crate::BenchResult;

const TIME: Duration = Duration::from_secs(1);

/// Measures synced appends per second.
pub(crate) fn syncs(folder: &Path) -> BenchResult<f64> {
    let mut file = tempfile::tempfile_in(folder)?;
    let started = Instant::now();
    let mut count = 0.0;
    while started.elapsed() < TIME {
        file.write_all(&[7; 256])?;
        file.sync_data()?;
        count += 1.0;
    }
    Ok(count / started.elapsed().as_secs_f64())
}
