//! A slow HTTP server that counts the side effects of runs.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use serde_json::Value as Json;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
};

const RESPONSE_DELAY: Duration = Duration::from_millis(150);

/// Number of requests by step and run.
type EffectCounts = BTreeMap<(String, u64), u32>;

/// The target of the side effects of runs. Clones share their state.
#[derive(Clone)]
pub(super) struct EffectServer {
    pub(super) url: String,
    effects: Arc<Mutex<EffectCounts>>,
    count: Arc<watch::Sender<usize>>,
}

impl EffectServer {
    pub(super) async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = Self { url, effects: Arc::default(), count: Arc::new(watch::Sender::new(0)) };
        let handler = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(handler.clone().serve(stream));
            }
        });
        server
    }

    /// Serves the requests of one connection. An effect counts even if the client disconnects before the response.
    async fn serve(self, stream: TcpStream) -> Option<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut line = String::new();
            let mut length = 0;
            let mut path = None;
            loop {
                line.clear();
                if stream.read_line(&mut line).await.ok()? == 0 {
                    return None;
                }
                if path.is_none() {
                    path = line.split(' ').nth(1).map(|path| path.trim_matches('/').to_owned());
                } else if let Some((name, value)) = line.split_once(':') {
                    if name.eq_ignore_ascii_case("content-length") {
                        length = value.trim().parse().ok()?;
                    }
                } else {
                    break;
                }
            }
            let mut body = vec![0; length];
            stream.read_exact(&mut body).await.ok()?;
            let body: Json = serde_json::from_slice(&body).ok()?;
            *self.effects.lock().unwrap().entry((path?, body["n"].as_u64()?)).or_default() += 1;
            self.count.send_modify(|count| *count += 1);
            tokio::time::sleep(RESPONSE_DELAY).await;
            let response = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{}";
            stream.write_all(response.as_bytes()).await.ok()?;
        }
    }

    /// Waits until the server has received `count` requests.
    pub(super) async fn wait_for_effects(&self, count: usize) {
        let total = self.count.subscribe().wait_for(|total| *total >= count).await.map(|total| *total);
        total.unwrap();
    }

    /// Returns how often `step` was executed for run `n`.
    pub(super) fn effect_count(&self, step: &str, n: u64) -> u32 {
        self.effects.lock().unwrap().get(&(step.to_owned(), n)).copied().unwrap_or_default()
    }
}
