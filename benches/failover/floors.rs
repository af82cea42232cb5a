//! The floors: what the disk and the loopback interface need without Kailash. They are measured while the flow runs.

use std::{
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    thread,
    time::Instant,
};

use anyhow::{Result, anyhow, ensure};

const BLOCK_BYTES: usize = 1 << 20;

/// Returns both ends of a loopback connection.
fn connect() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let server = listener.accept()?.0;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    Ok((client, server))
}

/// Returns `count` times in milliseconds for a round trip in which the other side appends 256 bytes and syncs them.
pub(crate) fn synced_round_trips(folder: &Path, count: usize) -> Result<Vec<f64>> {
    let (mut client, mut server) = connect()?;
    let mut file = tempfile::tempfile_in(folder)?;
    let receiver = thread::spawn(move || {
        let mut record = [0; 256];
        (0..count).try_for_each(|_| {
            server.read_exact(&mut record)?;
            file.write_all(&record)?;
            file.sync_data()?;
            server.write_all(&[1])
        })
    });
    let mut times = Vec::new();
    for _ in 0..count {
        let started = Instant::now();
        client.write_all(&[7; 256])?;
        client.read_exact(&mut [0])?;
        times.push(started.elapsed().as_secs_f64() * 1e3);
    }
    receiver.join().map_err(|_| anyhow!("the receiver has panicked"))??;
    Ok(times)
}

/// Returns the milliseconds for sending `size` bytes from memory into a file that is synced once. Both sides hash them.
pub(crate) fn hashed_copy(folder: &Path, size: usize) -> Result<f64> {
    let mut block = vec![0; BLOCK_BYTES];
    blake3::Hasher::new().finalize_xof().fill(&mut block);
    let (mut client, mut server) = connect()?;
    let mut file = tempfile::tempfile_in(folder)?;
    let lengths = move || (0..size).step_by(BLOCK_BYTES).map(move |offset| BLOCK_BYTES.min(size - offset));
    let started = Instant::now();
    let receiver = thread::spawn(move || {
        let mut buffer = vec![0; BLOCK_BYTES];
        let mut hasher = blake3::Hasher::new();
        for length in lengths() {
            server.read_exact(&mut buffer[..length])?;
            hasher.update(&buffer[..length]);
            file.write_all(&buffer[..length])?;
        }
        file.sync_data()?;
        server.write_all(hasher.finalize().as_bytes())
    });
    let mut hasher = blake3::Hasher::new();
    let mut received_hash = [0; 32];
    for length in lengths() {
        hasher.update(&block[..length]);
        client.write_all(&block[..length])?;
    }
    client.read_exact(&mut received_hash)?;
    let elapsed = started.elapsed();
    receiver.join().map_err(|_| anyhow!("the receiver has panicked"))??;
    ensure!(hasher.finalize() == received_hash, "the copy has another hash");
    Ok(elapsed.as_secs_f64() * 1e3)
}
