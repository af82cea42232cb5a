//! Catching up after a partition, over loopback TCP and onto the disk, beside two copies of the changed entries.

use std::{
    collections::HashMap,
    fs::File,
    io::{BufRead, BufReader, BufWriter, Read, Write},
    path::Path,
    time::Instant,
};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use kailash_core::Error;
use kailash_sync::{Batch, Change, MergeType, Pull, Store, Transport};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::{Outcome, fill, folder, key, open, record};

const ENTRIES: u64 = 1_000_000;

const REPETITIONS: usize = 3;

struct Socket(TcpStream);

impl Socket {
    async fn send(&mut self, message: &[u8]) -> std::io::Result<()> {
        self.0.write_u32(message.len() as u32).await?;
        self.0.write_all(message).await
    }

    async fn receive(&mut self) -> std::io::Result<Bytes> {
        let mut message = BytesMut::zeroed(self.0.read_u32().await? as usize);
        self.0.read_exact(&mut message).await.map(|_| message.freeze())
    }
}

#[async_trait]
impl Transport for Socket {
    async fn exchange(&mut self, pull: &Pull) -> kailash_core::Result<Batch> {
        let broken = |error: std::io::Error| Error::internal(error.to_string());
        self.send(&pull.encode()?).await.map_err(broken)?;
        Batch::decode(self.receive().await.map_err(broken)?)
    }
}

/// Returns the seconds in which `target` fetches, stores and merges the changes of `source`.
async fn catch_up(source: &Store, target: &Store, changed: u64) -> Outcome<f64> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let served = source.clone();
    let mut client = Socket(TcpStream::connect(listener.local_addr()?).await?);
    let mut server = Socket(listener.accept().await?.0);
    [&client, &server].iter().try_for_each(|socket| socket.0.set_nodelay(true))?;
    let serving = tokio::spawn(async move {
        while let Ok(pull) = server.receive().await {
            server.send(&served.reply("target", &Pull::decode(pull)?)?).await?;
        }
        Outcome::Ok(())
    });
    let start = Instant::now();
    let round = target.pull_from("source", &mut client).await?;
    let seconds = start.elapsed().as_secs_f64();
    drop(client);
    serving.await??;
    assert_eq!((round.received as u64, round.changed as u64), (changed, changed));
    Ok(seconds)
}

/// Returns the seconds in which `send` and `receive` run at the two ends of a connection.
fn transfer(
    send: impl FnOnce(std::net::TcpStream) -> std::io::Result<()> + Send,
    receive: impl FnOnce(std::net::TcpStream) -> Outcome,
) -> Outcome<f64> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let sending = std::net::TcpStream::connect(listener.local_addr()?)?;
    let start = Instant::now();
    std::thread::scope(|scope| {
        let sender = scope.spawn(|| send(sending));
        receive(listener.accept()?.0)?;
        Outcome::Ok(sender.join().map_err(|_| "the sender has panicked")??)
    })?;
    Ok(start.elapsed().as_secs_f64())
}

/// Copies a ready file of the entries to a synced file. The copy cannot be read by key.
fn copy_file(entries: &[(String, String)], folder: &Path) -> Outcome<f64> {
    let lines: String = entries.iter().flat_map(|(key, value)| [key, "\t", value, "\n"]).collect();
    let mut export = File::create(folder.join("export"))?;
    export.write_all(lines.as_bytes()).and_then(|()| export.sync_data())?;
    let send = |mut socket| std::io::copy(&mut File::open(folder.join("export"))?, &mut socket).map(drop);
    transfer(send, |mut socket| {
        let mut file = File::create(folder.join("copy"))?;
        let mut buffer = vec![0; 1 << 20];
        loop {
            match socket.read(&mut buffer)? {
                0 => return Ok(file.sync_data()?),
                length => file.write_all(&buffer[..length])?,
            }
        }
    })
}

/// Copies the entries from memory into a synced file and into the map `target`, without versions or checksums.
fn copy_entries(
    entries: &[(String, String)],
    target: &mut HashMap<String, String>,
    folder: &Path,
) -> Outcome<f64> {
    let send = |socket| {
        let mut socket = BufWriter::with_capacity(1 << 20, socket);
        for (key, value) in entries {
            [key, "\t", value, "\n"].iter().try_for_each(|part| socket.write_all(part.as_bytes()))?;
        }
        socket.flush()
    };
    transfer(send, |socket| {
        let mut file = BufWriter::with_capacity(1 << 20, File::create(folder.join("entries"))?);
        let mut socket = BufReader::with_capacity(1 << 20, socket);
        let mut line = String::new();
        while socket.read_line(&mut line)? > 0 {
            file.write_all(line.as_bytes())?;
            let (key, value) = line.split_once('\t').ok_or("a malformed line")?;
            target.insert(key.to_owned(), value.to_owned());
            line.clear();
        }
        Ok(file.into_inner()?.sync_data()?)
    })
}

pub(crate) async fn run() -> Outcome {
    println!("\ncatching up, median of {REPETITIONS}, ms");
    println!("{:<28} {:>8} {:>16} {:>16}", "", "sync", "copy into a map", "copy of a file");
    let stages = [
        ("1,000,000 new", ENTRIES),
        ("1,000,000 replaced", ENTRIES),
        ("10,000 of them replaced", ENTRIES / 100),
    ];
    let mut seconds = [(); 3].map(|()| [(); 3].map(|()| Vec::new()));
    for _ in 0..REPETITIONS {
        let folder = folder()?;
        let merge = MergeType::LastWrite;
        let mut map = HashMap::new();
        let source = open("source", merge, None)?;
        let target = open("target", merge, Some(folder.path()))?;
        for ((revision, (_, changed)), [synced, mapped, copied]) in (1..).zip(stages).zip(&mut seconds) {
            fill(&source, changed, |index| Change::Put(record(index, revision))).await?;
            let entry = |index| Ok((key(index).to_string(), record(index, revision).to_json()?));
            let entries: Vec<_> = (0..changed).map(entry).collect::<Outcome<_>>()?;
            // An empty write waits for a snapshot that the last one may have started.
            source.write_all(Vec::new()).await?;
            synced.push(catch_up(&source, &target, changed).await?);
            target.write_all(Vec::new()).await?;
            // A new folder, because overwriting a large file takes time of its own.
            let copies = crate::folder()?;
            mapped.push(copy_entries(&entries, &mut map, copies.path())?);
            copied.push(copy_file(&entries, copies.path())?);
        }
        assert_eq!(source.replica().digest(), target.replica().digest());
        target.close().await;
    }
    for ((label, _), samples) in stages.into_iter().zip(seconds) {
        let [synced, mapped, copied] =
            samples.map(|samples| kailash_benches::percentile(&samples, 0.5) * 1000.0);
        let beside = |copy: f64| format!("{copy:.0} ({:.1} x)", synced / copy);
        println!("{label:<28} {synced:>8.0} {:>16} {:>16}", beside(mapped), beside(copied));
    }
    Ok(())
}
