//! The speed of the sync engine, each figure beside its floor and its peers: `bench-edge-data [PART...]`.
//!
//! The parts are `merge`, `durable`, `read` and `catch-up`. `TMPDIR` selects the disk.

#![expect(clippy::print_stdout, reason = "a bench prints its figures")]

mod catch_up;
mod merge;
mod read;

use std::{ops::Range, path::Path, sync::Arc};

use kailash_core::{Text, Value, exec::SystemClock, log::Folder, value};
use kailash_sync::{Change, LogStorage, MemoryStorage, MergeType, Settings, Store, Write};
use tempfile::TempDir;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main(worker_threads = 2)]
async fn main() -> Outcome {
    let parts: Vec<_> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let is_chosen = |part: &str| parts.is_empty() || parts.iter().any(|chosen| chosen == part);
    if is_chosen("merge") {
        merge::in_memory().await?;
    }
    if is_chosen("durable") {
        merge::durable().await?;
    }
    if is_chosen("read") {
        read::run().await?;
    }
    if is_chosen("catch-up") {
        catch_up::run().await?;
    }
    Ok(())
}

/// Returns the key of entry `index`. Neighbours are not in alphabetical order.
fn key(index: u64) -> Text {
    format!("sku-{:010}", index.wrapping_mul(2_654_435_761) % (1 << 32)).into()
}

/// Returns a record of five members, about 90 bytes as JSON.
fn record(index: u64, revision: u64) -> Value {
    let name = format!("hexagon bolt M8 x {}", index % 200);
    value!({"name": name, "price": (0.35 + revision as f64), "stock": (index % 1000), "shelf": "B-17", "active": true})
}

fn folder() -> Outcome<TempDir> {
    Ok(TempDir::new()?)
}

/// Opens a store in `folder`, or in memory.
fn open(host: &str, merge: MergeType, folder: Option<&Path>) -> Outcome<Store> {
    let settings = Settings::new(host, merge);
    let clock = Arc::new(SystemClock::default());
    Ok(match folder {
        Some(folder) => Store::open(settings, LogStorage::open(Folder::open(folder.join(host))?)?, clock)?,
        None => Store::open(settings, MemoryStorage::default(), clock)?,
    })
}

/// Writes `change` to the first `count` entries.
async fn fill(store: &Store, count: u64, change: impl Fn(u64) -> Change) -> Outcome {
    for start in (0..count).step_by(5000) {
        let writes = (start..count.min(start + 5000)).map(|index| Write::new(key(index), change(index)));
        store.write_all(writes.collect()).await?.into_iter().try_for_each(|receipt| receipt.map(drop))?;
    }
    Ok(())
}

/// Opens the peer as programs usually embed it: on the caller's thread, with a write-ahead log that each commit syncs.
fn open_sqlite(folder: &Path) -> Outcome<rusqlite::Connection> {
    let sqlite = rusqlite::Connection::open(folder.join("peer.db"))?;
    sqlite.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -65536;
         CREATE TABLE entries (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID",
    )?;
    Ok(sqlite)
}

/// Writes the entries with these `indexes` in one transaction.
fn fill_sqlite(sqlite: &rusqlite::Connection, indexes: Range<u64>) -> Outcome {
    let transaction = sqlite.unchecked_transaction()?;
    let mut upsert = sqlite.prepare("INSERT OR REPLACE INTO entries VALUES (?, ?)")?;
    for index in indexes {
        upsert.execute((key(index).as_str(), record(index, 1).to_json()?))?;
    }
    Ok(transaction.commit()?)
}
