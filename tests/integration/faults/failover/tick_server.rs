//! An HTTP server that receives the counted ticks and checks their order, their counts and their idempotency keys.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex, MutexGuard},
};

use jiff::{SignedDuration, Timestamp};
use kailash_core::locks::MutexExt;
use serde::Deserialize;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::RwLock,
};

/// The number of keys. The key of a tick is the remainder of its number.
pub(super) const KEYS: usize = 7;

/// The body of a request, without its padding.
#[derive(Debug, PartialEq, Deserialize)]
struct CountedTick {
    tick: usize,
    at: Timestamp,
    key: usize,
    count: usize,
    version: u64,
}

/// What the server has received.
#[derive(Default)]
pub(super) struct TickHistory {
    /// The first request for each tick, with its idempotency key.
    ticks: Vec<(CountedTick, String)>,
    idempotency_keys: HashSet<String>,
    /// The number of requests that repeated an earlier one exactly.
    pub(super) repeats: u64,
    /// The time at which the timer emitted the newest tick.
    pub(super) newest: Option<Timestamp>,
    /// The first request that broke a guarantee.
    pub(super) violation: Option<String>,
}

impl TickHistory {
    /// Returns the number of distinct ticks.
    pub(super) fn tick_count(&self) -> usize {
        self.ticks.len()
    }

    /// Returns the version of the flow that gave the newest tick its key.
    pub(super) fn version(&self) -> u64 {
        self.ticks.last().map_or(0, |(tick, _)| tick.version)
    }

    fn record(&mut self, body: &[u8], idempotency_key: Option<String>) -> Result<(), String> {
        let tick: CountedTick =
            serde_json::from_slice(body).map_err(|error| format!("invalid body: {error}"))?;
        let idempotency_key = idempotency_key.ok_or_else(|| format!("{tick:?} has no idempotency key"))?;
        if let Some(first) = tick.tick.checked_sub(1).and_then(|index| self.ticks.get(index)) {
            let repeat = (tick, idempotency_key);
            if repeat != *first {
                return Err(format!("{repeat:?} differs from the first request, {first:?}"));
            }
            self.repeats += 1;
            return Ok(());
        }
        let number = self.ticks.len() + 1;
        let key = number % KEYS;
        let count = number.div_ceil(KEYS);
        if (tick.tick, tick.key, tick.count) != (number, key, count) {
            return Err(format!("expected tick {number} with key {key} and count {count}, not {tick:?}"));
        }
        if tick.version < self.version() {
            return Err(format!("{tick:?} follows a tick of version {}", self.version()));
        }
        if !self.idempotency_keys.insert(idempotency_key.clone()) {
            return Err(format!("{tick:?} has the idempotency key of an earlier tick"));
        }
        // The clock of the timer's host may be an hour ahead.
        let is_ahead = tick.at > Timestamp::now() + SignedDuration::from_mins(30);
        self.newest = Some(tick.at - SignedDuration::from_hours(is_ahead.into()));
        self.ticks.push((tick, idempotency_key));
        Ok(())
    }
}

/// The target of the flow's effects. Clones share their history.
#[derive(Clone)]
pub(super) struct TickServer {
    pub(super) url: String,
    /// While this is locked for writing, responses are held back, so items pile up before the effect.
    pub(super) responses: Arc<RwLock<()>>,
    history: Arc<Mutex<TickHistory>>,
}

impl TickServer {
    pub(super) async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self {
            url: format!("http://{}/ticks", listener.local_addr().unwrap()),
            responses: Arc::default(),
            history: Arc::default(),
        };
        let handler = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(handler.clone().serve(stream));
            }
        });
        server
    }

    pub(super) fn history(&self) -> MutexGuard<'_, TickHistory> {
        self.history.locked()
    }

    /// Serves the requests of one connection. An effect counts even if the client disconnects before the response.
    async fn serve(self, stream: TcpStream) -> Option<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut line = String::new();
            let mut length = 0;
            let mut idempotency_key = None;
            while line != "\r\n" {
                line.clear();
                if stream.read_line(&mut line).await.ok()? == 0 {
                    return None;
                }
                match line.to_ascii_lowercase().split_once(':') {
                    Some(("content-length", value)) => length = value.trim().parse().ok()?,
                    Some(("idempotency-key", value)) => idempotency_key = Some(value.trim().to_owned()),
                    _ => {}
                }
            }
            let mut body = vec![0; length];
            stream.read_exact(&mut body).await.ok()?;
            self.record(&body, idempotency_key);
            drop(self.responses.read().await);
            let response = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{}";
            stream.write_all(response.as_bytes()).await.ok()?;
        }
    }

    fn record(&self, body: &[u8], idempotency_key: Option<String>) {
        let mut history = self.history();
        if let Err(violation) = history.record(body, idempotency_key) {
            history.violation.get_or_insert(violation);
        }
    }
}

#[test]
fn history_accepts_exact_repeats_and_rejects_every_other_deviation() {
    let record = |history: &mut TickHistory, tick: usize, count: usize, idempotency_key: &str| {
        let at = "2026-01-01T00:00:00Z";
        let body =
            serde_json::json!({ "tick": tick, "at": at, "key": tick % KEYS, "count": count, "version": 1 });
        history.record(body.to_string().as_bytes(), Some(idempotency_key.to_owned()))
    };
    let mut history = TickHistory::default();
    for (tick, idempotency_key) in [(1, "a"), (2, "b"), (1, "a")] {
        record(&mut history, tick, 1, idempotency_key).unwrap();
    }
    for (tick, count, idempotency_key) in [(4, 1, "d"), (3, 2, "c"), (3, 1, "b"), (2, 1, "c"), (2, 2, "b")] {
        record(&mut history, tick, count, idempotency_key).unwrap_err();
    }
    assert_eq!((history.tick_count(), history.repeats), (2, 1));
}
