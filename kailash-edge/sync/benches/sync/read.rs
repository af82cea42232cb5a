//! The time of one local read that returns a decoded value, beside SQLite and Redis.

use std::{
    collections::HashMap,
    hint::black_box,
    process::Stdio,
    time::{Duration, Instant},
};

use kailash_core::{Text, Value, testing::reserve_address};
use kailash_sync::{Change, MergeType};
use sqlx::{ConnectOptions, sqlite::SqliteConnectOptions};

use crate::{Outcome, fill, folder, key, open, record};

/// Ends the server with the bench.
struct RedisServer(std::process::Child);

impl Drop for RedisServer {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Times `reads` reads of keys all over the first `entries`, and prints the percentiles.
async fn measure(
    label: &str,
    entries: u64,
    reads: u64,
    mut read: impl AsyncFnMut(&Text) -> Outcome<Option<Value>>,
) -> Outcome {
    let mut micros = Vec::new();
    for key in (0..reads).map(|turn| key(turn * 7919 % entries)) {
        let start = Instant::now();
        let value = black_box(read(&key).await?);
        micros.push(start.elapsed().as_secs_f64() * 1e6);
        value.ok_or("an entry is missing")?;
    }
    micros.sort_by(f64::total_cmp);
    println!("{label:<40} {:>8.2} {:>8.2}", micros[micros.len() / 2], micros[micros.len() * 99 / 100]);
    Ok(())
}

pub(crate) async fn run() -> Outcome {
    println!("\n{:<40} {:>8} {:>8}", "one read, µs", "p50", "p99");
    let folder = folder()?;
    for (merge, entries) in
        [(MergeType::LastWrite, 100_000), (MergeType::LastWrite, 1_000_000), (MergeType::Map, 100_000)]
    {
        let label = format!("{}, {entries} entries", merge.as_str());
        let store = open(&label, merge, Some(folder.path()))?;
        fill(&store, entries, |index| Change::Put(record(index, 1))).await?;
        measure(&label, entries, 200_000, async |key| Ok(store.get(key)?.map(|entry| entry.value))).await?;
    }
    let entries = 100_000;
    let rows: Vec<_> = (0..entries)
        .map(|index| Ok((key(index).to_string(), record(index, 1).to_json()?)))
        .collect::<Outcome<_>>()?;
    let decode = |json: Option<&str>| Ok(json.map(Value::from_json).transpose()?);

    let map: HashMap<_, _> = (0..entries).map(|index| (key(index), record(index, 1))).collect();
    measure("floor: HashMap of decoded values", entries, 200_000, async |key| Ok(map.get(key).cloned()))
        .await?;

    let mut sqlite = SqliteConnectOptions::new()
        .filename(folder.path().join("peer.db"))
        .create_if_missing(true)
        .connect()
        .await?;
    sqlx::raw_sql("PRAGMA journal_mode = WAL; CREATE TABLE entries (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID; BEGIN").execute(&mut sqlite).await?;
    for (key, json) in &rows {
        sqlx::query("INSERT INTO entries VALUES (?, ?)").bind(key).bind(json).execute(&mut sqlite).await?;
    }
    sqlx::raw_sql("COMMIT").execute(&mut sqlite).await?;
    measure("SQLite through sqlx, 100000 entries", entries, 20_000, async |key| {
        let query = sqlx::query_scalar("SELECT value FROM entries WHERE key = ?").bind(key.to_string());
        let json: Option<String> = query.fetch_optional(&mut sqlite).await?;
        decode(json.as_deref())
    })
    .await?;

    let port = reserve_address().port();
    let mut server = std::process::Command::new("redis-server");
    server
        .args(["--bind", "127.0.0.1", "--save", "", "--port", &port.to_string()])
        .current_dir(folder.path());
    let _server =
        RedisServer(server.stdout(Stdio::null()).spawn().map_err(|error| format!("redis-server: {error}"))?);
    let client = redis::Client::open(format!("redis://127.0.0.1:{port}"))?;
    let deadline = Instant::now() + Duration::from_secs(10);
    let mut redis = loop {
        match client.get_connection() {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(Duration::from_millis(20)).await,
            connection => break connection?,
        }
    };
    rows.chunks(1000).try_for_each(|chunk| redis::cmd("MSET").arg(chunk).exec(&mut redis))?;
    measure("Redis on loopback, 100000 entries", entries, 20_000, async |key| {
        decode(redis::cmd("GET").arg(key.as_str()).query::<Option<String>>(&mut redis)?.as_deref())
    })
    .await
}
