//! The time of one local read that returns a decoded value, beside SQLite and Redis.

use std::{
    collections::HashMap,
    hint::black_box,
    process::Stdio,
    time::{Duration, Instant},
};

use kailash_benches::{free_port, percentile, report};
use kailash_core::{Text, Value};
use kailash_sync::{Change, MergeType};

use crate::{Outcome, fill, fill_sqlite, folder, key, open, open_sqlite, record};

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
    report(label, &[("p50, µs", percentile(&micros, 0.5)), ("p99, µs", percentile(&micros, 0.99))]);
    Ok(())
}

pub(crate) async fn run() -> Outcome {
    let folder = folder()?;
    for (merge, entries) in
        [(MergeType::LastWrite, 100_000), (MergeType::LastWrite, 1_000_000), (MergeType::Map, 100_000)]
    {
        let label = format!("`{}`, {entries} entries", merge.as_str());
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

    let sqlite = open_sqlite(folder.path())?;
    fill_sqlite(&sqlite, 0..entries)?;
    let mut query = sqlite.prepare("SELECT value FROM entries WHERE key = ?")?;
    measure("SQLite, 100000 entries", entries, 200_000, async |key| {
        decode(Some(&query.query_row([key.as_str()], |row| row.get::<_, String>(0))?))
    })
    .await?;

    let port = free_port()?;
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
