//! The Redis baseline: the same pictures through plain commands.
//!
//! ```text
//! sender ──XADD──> stream ──XREAD BLOCK──> this process      the id of an entry is its send time
//! ```

use std::{iter::once, time::Duration};

use kailash_core::exec::Timestamp;

use crate::{BenchResult, Workload, arrival_stats::ArrivalStats, baseline, sender::SenderProcess};

/// A stream entry: its id, its field and the field's value.
type StreamEntry = (String, (String, Vec<u8>));

/// How long to wait for a picture, in ms.
const BLOCK_MS: u64 = 1000;

/// Adds pictures to `stream` until Redis disconnects.
pub(super) fn send(load: Workload, url: &str, stream: &str) -> BenchResult {
    let mut connection = redis::Client::open(url)?.get_connection()?;
    let picture = vec![7_u8; load.bytes];
    baseline::send(load, |now| {
        let mut add = redis::cmd("XADD");
        add.arg(stream).arg(format!("{now}-0")).arg("picture").arg(picture.as_slice());
        Ok(add.exec(&mut connection)?)
    })
}

/// Receives pictures for `time`.
pub(super) fn receive(
    load: Workload,
    url: &str,
    sender: SenderProcess,
    time: Duration,
) -> BenchResult<ArrivalStats> {
    let mut connection = redis::Client::open(url)?.get_connection()?;
    let stream = sender.address.clone();
    let mut last = "0".to_owned();
    baseline::receive(load, sender, time, |recorder| {
        let mut read = redis::cmd("XREAD");
        read.arg("BLOCK").arg(BLOCK_MS).arg("STREAMS").arg(&stream).arg(&last);
        let streams: Vec<(String, Vec<StreamEntry>)> = read.query(&mut connection)?;
        for (id, _) in streams.into_iter().flat_map(|(_, entries)| entries) {
            let created = id.trim_end_matches("-0").parse::<i64>()?;
            recorder.record(1, once(Timestamp::from_unix_micros(created)));
            last = id;
        }
        Ok(())
    })
}
