//! The peer: a NATS server with JetStream, and a publisher that speaks its text protocol.

use std::{
    fs,
    io::{self, BufRead, BufReader, BufWriter, Read, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kailash_benches::{START_TIMEOUT, free_port};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

/// The number of publishes that may await their acknowledgement: the default of the Go client's `PublishAsync`.
const WINDOW: usize = 4000;

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the version of the `nats-server` on `PATH`, or the reason why it cannot be compared.
pub(crate) fn version(syncs: bool) -> Result<String> {
    let output = Command::new("nats-server").arg("-v").output().context("`nats-server` is not on PATH")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.trim().trim_start_matches("nats-server: v");
    let numbers: Vec<u32> = version.split('.').take(2).filter_map(|number| number.parse().ok()).collect();
    ensure!(
        !syncs || numbers[..] >= [2, 10][..],
        "`sync_interval` needs nats-server 2.10, and PATH has {version}"
    );
    Ok(version.to_owned())
}

/// A server with one file-backed stream.
pub(crate) struct NatsServer {
    child: Child,
    port: u16,
    _folder: TempDir,
}

impl NatsServer {
    /// Starts a server that syncs before each acknowledgement, or only every two minutes, which is its default.
    pub(crate) fn start(syncs: bool) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let port = free_port()?;
        let file = folder.path().join("nats.conf");
        let interval = if syncs { "sync_interval: always" } else { "" };
        let store = format!("store_dir: \"{}\"\n{interval}", folder.path().display());
        fs::write(&file, format!("listen: \"127.0.0.1:{port}\"\njetstream {{\n{store}\n}}\n"))?;
        let child = Command::new("nats-server").arg("-c").arg(file).stderr(Stdio::null()).spawn()?;
        Ok(Self { child, port, _folder: folder })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Connects and creates the stream.
    pub(crate) fn publisher(&self) -> Result<NatsPublisher> {
        let started = Instant::now();
        let stream = loop {
            match TcpStream::connect(("127.0.0.1", self.port)) {
                Ok(stream) => break stream,
                Err(error) if started.elapsed() > START_TIMEOUT => {
                    bail!("nats-server has not started: {error}")
                }
                Err(_) => std::thread::yield_now(),
            }
        };
        stream.set_nodelay(true).and(stream.set_read_timeout(Some(REPLY_TIMEOUT)))?;
        let reader = stream.try_clone()?;
        let writer = BufWriter::with_capacity(1 << 16, stream);
        let mut publisher = NatsPublisher { reader: BufReader::with_capacity(1 << 16, reader), writer };
        let options = json!({ "verbose": false, "headers": true, "no_responders": true });
        write!(publisher.writer, "CONNECT {options}\r\nSUB inbox 1\r\n")?;
        let config = json!({ "name": "results", "subjects": ["results"], "storage": "file" }).to_string();
        write!(publisher.writer, "PUB $JS.API.STREAM.CREATE.results inbox {}\r\n{config}\r\n", config.len())?;
        let reply: Json = serde_json::from_slice(&publisher.reply()?)?;
        ensure!(reply["config"]["storage"] == "file", "the stream was not created: {reply}");
        Ok(publisher)
    }
}

impl Drop for NatsServer {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

pub(crate) struct NatsPublisher {
    reader: BufReader<TcpStream>,
    writer: BufWriter<TcpStream>,
}

impl NatsPublisher {
    /// Publishes pairs of an idempotency key and a payload, until all are acknowledged or `limit` has passed. Returns
    /// the number of acknowledgements and their time.
    pub(crate) fn publish(
        &mut self,
        messages: &[(String, Vec<u8>)],
        limit: Duration,
    ) -> Result<(usize, Duration)> {
        let started = Instant::now();
        let mut sent = 0;
        let mut acknowledged = 0;
        let mut last = Vec::new();
        while acknowledged < messages.len() && started.elapsed() < limit {
            for (id, payload) in &messages[sent..messages.len().min(acknowledged + WINDOW)] {
                let header = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n");
                let sizes = (header.len(), header.len() + payload.len());
                write!(self.writer, "HPUB results inbox {} {}\r\n{header}", sizes.0, sizes.1)?;
                self.writer.write_all(payload)?;
                self.writer.write_all(b"\r\n")?;
                sent += 1;
            }
            last = self.reply()?;
            acknowledged += 1;
        }
        let elapsed = started.elapsed();
        let last: Json = serde_json::from_slice(&last)?;
        ensure!(last["seq"] == acknowledged, "the stream lacks some of {acknowledged} messages: {last}");
        Ok((acknowledged, elapsed))
    }

    /// Returns the payload of the next message. Buffered publishes are sent before it waits.
    fn reply(&mut self) -> Result<Vec<u8>> {
        loop {
            if self.reader.buffer().is_empty() {
                self.writer.flush()?;
            }
            let mut line = String::new();
            self.reader.read_line(&mut line)?;
            let mut words = line.split_whitespace();
            match words.next() {
                Some("MSG") => {
                    let size: usize = words.next_back().unwrap_or_default().parse()?;
                    let mut payload = vec![0; size + 2];
                    self.reader.read_exact(&mut payload)?;
                    payload.truncate(size);
                    return Ok(payload);
                }
                Some("PING") => self.writer.write_all(b"PONG\r\n")?,
                Some("INFO") => {}
                Some(_) => bail!("nats-server has answered `{}`", line.trim()),
                None => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            }
        }
    }
}
