//! The bytes that a device writes for each small result, when results come one at a time.

use std::path::Path;

use anyhow::Result;
use serde_json::json;

use crate::{
    counters::{disk_write_bytes, process_write_bytes},
    process::{connect, expect_results, start_device, start_hub, uplink_settings},
    workload::{SyncedBlocks, cache_pipeline, execute},
};

/// Enough for the log to allocate space several times.
const RESULTS: usize = 6000;

/// The number of results between two uploads, and the name of the row.
const UPLOAD_PERIODS: [(usize, &str); 2] = [
    (60, "an upload after 60 results: one result a second at the default interval"),
    (1, "an upload after each result"),
];

pub(crate) async fn measure() -> Result<()> {
    let root = tempfile::tempdir()?;
    // The writes of the hub must not reach the disk whose counter is read.
    let hub_root = tempfile::tempdir_in("/dev/shm")?;
    let hub = start_hub(hub_root.path(), true).await?;
    let device = start_device(root.path(), &uplink_settings(&hub).await?).await?;
    cache_pipeline(&device).await?;
    let mut connection = connect(&device).await?;

    println!("\nBytes written for each of {RESULTS} results; the block device counts other processes too\n");
    println!("| | process | block device |\n|---|---|---|");
    for (period, name) in UPLOAD_PERIODS {
        let run_all = async {
            for number in 1..=RESULTS {
                execute(&mut connection, number).await?;
                if number % period == 0 {
                    connection.post("/sync", &json!({})).await?;
                }
            }
            anyhow::Ok(())
        };
        print_row(name, device.pid(), root.path(), run_all).await?;
    }
    expect_results(&hub, RESULTS * UPLOAD_PERIODS.len()).await?;

    let blocks = SyncedBlocks::allocate(root.path(), RESULTS)?;
    print_row("floor: one `fdatasync` of 4 KiB", std::process::id(), root.path(), async {
        blocks.write_each()
    })
    .await
}

async fn print_row(
    name: &str,
    pid: u32,
    folder: &Path,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let disk_before = disk_write_bytes(folder);
    let process_before = process_write_bytes(pid)?;
    work.await?;
    let each = |bytes: f64| format!("{:.2} KiB", bytes / RESULTS as f64 / 1024.0);
    let process = each(process_write_bytes(pid)? - process_before);
    let disk = disk_write_bytes(folder).zip(disk_before).map(|(after, before)| each(after - before));
    println!("| {name} | {process} | {} |", disk.as_deref().unwrap_or("not readable"));
    Ok(())
}
