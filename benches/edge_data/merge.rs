//! How many deltas a replica merges in a second, in memory and on disk.

use std::{fs::File, io::Write as _, time::Instant};

use futures_util::future::try_join_all;
use kailash_benches::report;
use kailash_core::value;
use kailash_sync::{Batch, Change, MergeType, Store, Write};

use crate::{Outcome, fill, fill_sqlite, folder, key, open, open_sqlite, record};

const ENTRIES: u64 = 200_000;

/// The number of callers that write at once, and of the rows in one transaction of the peer.
const CALLERS: u64 = 64;

fn change(merge: MergeType, index: u64, revision: u64) -> Change {
    match merge {
        MergeType::Counter => Change::Add(1),
        MergeType::Set => Change::Insert(vec![value!(revision)]),
        _ => Change::Put(record(index, revision)),
    }
}

/// Merges all changes of `source` in batches of `bytes`. Only the receiver's time counts. Returns the deltas a second.
async fn merge_rate(source: &Store, target: &Store, bytes: u32, max_batches: usize) -> Outcome<f64> {
    let mut deltas = 0;
    let mut seconds = 0.0;
    for _ in 0..max_batches {
        let pull = target.replica().pull("source").with_max_bytes(bytes);
        let reply = source.reply("target", &pull)?;
        let start = Instant::now();
        let batch = Batch::decode(reply)?;
        let is_last = batch.is_last();
        deltas += batch.len();
        target.receive("source", batch).await?;
        seconds += start.elapsed().as_secs_f64();
        if is_last {
            break;
        }
    }
    Ok(deltas as f64 / seconds)
}

pub(crate) async fn in_memory() -> Outcome {
    println!("merged deltas/s in memory, {ENTRIES} entries, batches of 64 KiB");
    println!("{:<12} {:>12} {:>24}", "type", "new entries", "all written concurrently");
    for merge in
        [MergeType::LastWrite, MergeType::Counter, MergeType::Set, MergeType::Map, MergeType::Register]
    {
        let source = open("a", merge, None)?;
        let empty = open("b", merge, None)?;
        let rival = open("c", merge, None)?;
        fill(&source, ENTRIES, |index| change(merge, index, 1)).await?;
        fill(&rival, ENTRIES, |index| change(merge, index, 2)).await?;
        let new = merge_rate(&source, &empty, 64 << 10, usize::MAX).await?;
        let concurrent = merge_rate(&source, &rival, 64 << 10, usize::MAX).await?;
        println!("{:<12} {new:>12.0} {concurrent:>24.0}", merge.as_str());
    }
    Ok(())
}

pub(crate) async fn durable() -> Outcome {
    let folder = folder()?;
    let merge = MergeType::LastWrite;
    let source = open("source", merge, None)?;
    fill(&source, ENTRIES, |index| change(merge, index, 1)).await?;
    let cell = |row: &str, rate| report(row, &[("entries/s", rate)]);
    for (label, bytes, batches) in
        [("64 KiB", 64 << 10, usize::MAX), ("4 KiB", 4 << 10, 2000), ("one delta", 1, 2000)]
    {
        let target = open(label, merge, Some(folder.path()))?;
        cell(
            &format!("merged from a peer, in batches of {label}"),
            merge_rate(&source, &target, bytes, batches).await?,
        );
    }

    let store = open("writer", merge, Some(folder.path()))?;
    let rounds = 1000;
    let start = Instant::now();
    let callers = (0..CALLERS).map(|caller| {
        let store = store.clone();
        tokio::spawn(async move {
            for index in (0..rounds).map(|round| round * CALLERS + caller) {
                store.write(Write::new(key(index), change(merge, index, 1))).await?;
            }
            kailash_core::Result::Ok(())
        })
    });
    try_join_all(callers).await?.into_iter().collect::<kailash_core::Result<()>>()?;
    cell(&format!("written by {CALLERS} callers"), (rounds * CALLERS) as f64 / start.elapsed().as_secs_f64());

    let sqlite = open_sqlite(folder.path())?;
    let start = Instant::now();
    for round in 0..rounds {
        fill_sqlite(&sqlite, round * CALLERS..(round + 1) * CALLERS)?;
    }
    cell(
        &format!("SQLite, {CALLERS} rows a transaction"),
        (rounds * CALLERS) as f64 / start.elapsed().as_secs_f64(),
    );

    let mut file = File::create(folder.path().join("floor"))?;
    let start = Instant::now();
    for _ in 0..2000 {
        file.write_all(&[0; 128])?;
        file.sync_data()?;
    }
    cell("floor: one synced append at a time", 2000.0 / start.elapsed().as_secs_f64());
    Ok(())
}
