//! An HTTP server that records the side effects of nodes.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, Sender, channel},
    },
};

/// A server that counts requests, and effects by their idempotency keys.
#[derive(Clone, Default)]
pub(crate) struct EffectSink(Arc<Mutex<SinkState>>);

#[derive(Default)]
struct SinkState {
    /// Requests by path.
    requests: BTreeMap<String, u32>,
    /// The path of each effect, deduplicated by idempotency key.
    effects: BTreeMap<String, String>,
    /// Number of requests before the one that is held until its client disconnects.
    hold_countdown: Option<usize>,
}

impl EffectSink {
    /// Starts the sink. Returns its address and a receiver of the request paths.
    pub(crate) fn open(&self) -> (String, Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let (sender, arrived) = channel();
        let sink = self.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let sink = sink.clone();
                let sender = sender.clone();
                std::thread::spawn(move || sink.serve(&stream.unwrap(), &sender));
            }
        });
        (address, arrived)
    }

    /// Serves one request. Returns `None` if the client disconnects first.
    fn serve(&self, stream: &TcpStream, arrived: &Sender<String>) -> Option<()> {
        let mut reader = BufReader::new(stream);
        let mut first = String::new();
        reader.read_line(&mut first).ok().filter(|length| *length > 0)?;
        let path = first.split(' ').nth(1)?.to_owned();
        let mut key = String::new();
        let mut length = 0;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).ok()?;
            let Some((name, value)) = line.trim().split_once(':') else { break };
            match name.to_ascii_lowercase().as_str() {
                "idempotency-key" => value.trim().clone_into(&mut key),
                "content-length" => length = value.trim().parse().ok()?,
                _ => {}
            }
        }
        reader.read_exact(&mut vec![0; length]).ok()?;
        let hold = {
            let mut state = self.0.lock().unwrap();
            *state.requests.entry(path.clone()).or_default() += 1;
            state.effects.insert(key, path.clone());
            let hold = state.hold_countdown == Some(0);
            state.hold_countdown = state.hold_countdown.and_then(|remaining| remaining.checked_sub(1));
            hold
        };
        // The receiver is dropped when the test ends.
        arrived.send(path).ok()?;
        if hold {
            // Blocks until the client process exits and the connection closes.
            reader.read_to_end(&mut Vec::new()).ok()?;
        }
        let mut stream = stream;
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}").ok()
    }

    /// Withholds the response to one request, after `count` further requests.
    pub(crate) fn hold_after(&self, count: usize) {
        self.0.lock().unwrap().hold_countdown = Some(count);
    }

    pub(crate) fn requests(&self) -> BTreeMap<String, u32> {
        self.0.lock().unwrap().requests.clone()
    }

    /// Returns the number of distinct effects.
    pub(crate) fn effects(&self) -> usize {
        self.0.lock().unwrap().effects.len()
    }

    /// Returns the number of distinct effects for each path.
    pub(crate) fn effects_by_path(&self) -> BTreeMap<String, u32> {
        let mut counts = BTreeMap::new();
        for path in self.0.lock().unwrap().effects.values() {
            *counts.entry(path.clone()).or_default() += 1;
        }
        counts
    }
}
