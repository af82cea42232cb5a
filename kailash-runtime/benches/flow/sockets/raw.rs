//! The socket baseline: a plain loop at each end of a blocking socket.
//!
//! ```text
//! │ length │ send time │ bytes │      the reader reuses one buffer
//!   4        8 bytes
//! ```

use std::{
    io::{BufReader, Read, Write},
    iter::once,
    time::Duration,
};

use kailash_core::exec::Timestamp;

use crate::{
    BenchResult, Workload,
    arrival_stats::ArrivalStats,
    baseline,
    sender::SenderProcess,
    socket::{RawConnection, SenderAddress},
};

/// The length of a message header.
const HEADER_BYTES: usize = 12;

/// Sends until the other process disconnects.
pub(super) fn send(load: Workload, connection: RawConnection) -> BenchResult {
    match connection {
        RawConnection::Unix(socket) => write(socket, load),
        RawConnection::Tcp(socket) => write(socket, load),
    }
}

fn write(mut socket: impl Write, load: Workload) -> BenchResult {
    let mut message = u32::try_from(load.bytes)?.to_le_bytes().to_vec();
    message.resize(HEADER_BYTES + load.bytes, 7);
    let mut messages = message.repeat(load.batch);
    baseline::send(load, |now| {
        for message in messages.chunks_mut(HEADER_BYTES + load.bytes) {
            message[4..HEADER_BYTES].copy_from_slice(&now.to_le_bytes());
        }
        Ok(socket.write_all(&messages)?)
    })
}

/// Receives messages for `time`.
pub(super) fn receive(
    load: Workload,
    address: &SenderAddress,
    sender: SenderProcess,
    time: Duration,
) -> BenchResult<ArrivalStats> {
    match address.connect()? {
        RawConnection::Unix(socket) => read(socket, load, sender, time),
        RawConnection::Tcp(socket) => read(socket, load, sender, time),
    }
}

fn read(
    socket: impl Read,
    load: Workload,
    sender: SenderProcess,
    time: Duration,
) -> BenchResult<ArrivalStats> {
    let mut socket = BufReader::new(socket);
    let mut length = [0; 4];
    let mut created = [0; 8];
    let mut message = Vec::new();
    baseline::receive(load, sender, time, |recorder| {
        for _ in 0..load.batch {
            socket.read_exact(&mut length)?;
            socket.read_exact(&mut created)?;
            message.resize(u32::from_le_bytes(length) as usize, 0);
            socket.read_exact(&mut message)?;
            recorder.record(1, once(Timestamp::from_unix_micros(i64::from_le_bytes(created))));
        }
        Ok(())
    })
}
