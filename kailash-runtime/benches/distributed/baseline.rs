//! Baseline: the cost of Redis alone.
//!
//! Each task and each result is a stream entry that is added, read by a group, acknowledged and deleted.

use std::time::Instant;

use redis::{Pipeline, Value, aio::MultiplexedConnection};

use crate::{
    BenchResult,
    process::{RedisProcess, cpu},
};

/// Sends `count` entries through one stream and back through another, `batch` at a time. Returns entries per second and
/// CPU µs per entry.
pub(crate) async fn measure(redis: &RedisProcess, count: usize, batch: usize) -> BenchResult<(f64, f64)> {
    let mut connection = redis::Client::open(redis.url())?.get_multiplexed_async_connection().await?;
    let streams = ["floor:there", "floor:back"];
    for stream in streams {
        let mut setup = redis::pipe();
        setup
            .cmd("DEL")
            .arg(stream)
            .cmd("XGROUP")
            .arg("CREATE")
            .arg(stream)
            .arg("g")
            .arg("0")
            .arg("MKSTREAM");
        setup.exec_async(&mut connection).await?;
    }
    // Without batching, fewer entries give a long enough measurement.
    let count = if batch == 1 { count / 10 } else { count };
    let started = Instant::now();
    let before = redis.cpu()? + cpu(std::process::id())?;
    for _ in 0..count / batch {
        for stream in streams {
            round_trip(&mut connection, stream, batch).await?;
        }
    }
    #[expect(clippy::cast_precision_loss, reason = "few entries")]
    let entries = (count / batch * batch) as f64;
    let cost = redis.cpu()? + cpu(std::process::id())? - before;
    Ok((entries / started.elapsed().as_secs_f64(), cost * 1e6 / entries))
}

async fn round_trip(connection: &mut MultiplexedConnection, stream: &str, batch: usize) -> BenchResult {
    let mut add = Pipeline::new();
    for _ in 0..batch {
        add.cmd("XADD").arg(stream).arg("*").arg("t").arg([7_u8; 100].as_slice());
    }
    add.exec_async(connection).await?;
    let mut read = Pipeline::new();
    read.cmd("XREADGROUP")
        .arg("GROUP")
        .arg("g")
        .arg("one")
        .arg("COUNT")
        .arg(batch)
        .arg("STREAMS")
        .arg(stream)
        .arg(">");
    let read: Vec<Value> = read.query_async(connection).await?;
    let mut ack = Pipeline::new();
    ack.atomic().cmd("XACK").arg(stream).arg("g");
    let ids = ids(&read);
    ack.arg(&ids).cmd("XDEL").arg(stream).arg(&ids);
    ack.exec_async(connection).await?;
    if ids.len() == batch { Ok(()) } else { Err("entries were lost".into()) }
}

/// Returns the entry ids in the reply to a read of one stream.
fn ids(read: &[Value]) -> Vec<String> {
    let Some(Value::Array(streams)) = read.first() else { return Vec::new() };
    let Some(Value::Array(stream)) = streams.first() else { return Vec::new() };
    let Some(Value::Array(entries)) = stream.get(1) else { return Vec::new() };
    let id = |entry: &Value| match entry {
        Value::Array(parts) => match parts.first() {
            Some(Value::BulkString(id)) => Some(String::from_utf8_lossy(id).into_owned()),
            _ => None,
        },
        _ => None,
    };
    entries.iter().filter_map(id).collect()
}
