//! A Hugging Face hub with its content delivery network, on two ports, with scripted faults.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex},
};

use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
};

use crate::llm::files::checksum::ChecksumVerifier;

/// What the next request for content gets instead of the normal response.
pub(crate) enum HubFault {
    /// The connection closes after this many bytes.
    Break(usize),
    /// The connection stays open and silent after this many bytes.
    Stall(usize),
    IgnoreRange,
    Corrupt,
    Overlong,
}

#[derive(Clone)]
struct HubFile {
    /// The content is this block, repeated up to `len` bytes.
    block: Arc<[u8]>,
    len: usize,
    etag: String,
}

#[derive(Default)]
struct HubState {
    files: HashMap<String, HubFile>,
    faults: VecDeque<HubFault>,
    /// The status lines and headers for the next requests of any kind.
    refusals: VecDeque<String>,
    requests: Vec<String>,
}

pub(crate) struct MockHub {
    pub(crate) url: String,
    state: Arc<Mutex<HubState>>,
}

pub(crate) fn sha256(content: &[u8]) -> String {
    let mut verifier = ChecksumVerifier::default();
    verifier.update(content);
    verifier.finish("").unwrap()
}

impl MockHub {
    pub(crate) async fn start() -> Self {
        let hub = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let cdn = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let [url, cdn_url] =
            [&hub, &cdn].map(|listener| format!("http://{}", listener.local_addr().unwrap()));
        let state = Arc::<Mutex<HubState>>::default();
        for listener in [hub, cdn] {
            let state = Arc::clone(&state);
            let cdn_url = cdn_url.clone();
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(respond(stream, Arc::clone(&state), cdn_url.clone()));
                }
            });
        }
        Self { url, state }
    }

    /// Publishes `file` on the branch `main` of `owner/repo`, as a large file.
    pub(crate) fn put(&self, file: &str, content: &[u8]) {
        self.put_repeated(file, content, content.len(), &sha256(content));
    }

    /// Publishes a file. It is on the content delivery network if `etag` has the length of a SHA-256 checksum.
    pub(crate) fn put_repeated(&self, file: &str, block: &[u8], len: usize, etag: &str) {
        let content = HubFile { block: block.into(), len, etag: etag.into() };
        self.state.lock().unwrap().files.insert(format!("/owner/repo/resolve/main/{file}"), content);
    }

    pub(crate) fn inject(&self, faults: impl IntoIterator<Item = HubFault>) {
        self.state.lock().unwrap().faults.extend(faults);
    }

    pub(crate) fn refuse(&self, head: &str) {
        self.state.lock().unwrap().refusals.push_back(head.into());
    }

    /// Returns the heads of the requests since the last call.
    pub(crate) fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().requests)
    }

    /// Returns the first byte that each request for content since the last call asked for.
    pub(crate) fn offsets(&self) -> Vec<usize> {
        self.requests().iter().filter(|head| head.starts_with("GET /cdn/")).map(|head| offset(head)).collect()
    }
}

fn offset(head: &str) -> usize {
    let range = head.lines().find_map(|line| line.strip_prefix("range: bytes="));
    range.map_or(0, |range| range.trim_end_matches('-').parse().unwrap())
}

/// A response, with the bytes `start..end` of `block` as its body.
#[derive(Default)]
struct HubResponse {
    head: String,
    block: Vec<u8>,
    start: usize,
    end: usize,
    stalls: bool,
}

fn route(request: &str, state: &mut HubState, cdn_url: &str) -> HubResponse {
    let empty =
        |head: &str| HubResponse { head: format!("{head}\r\ncontent-length: 0"), ..Default::default() };
    state.requests.push(request.into());
    if let Some(head) = state.refusals.pop_front() {
        return empty(&head);
    }
    let target = request.split(' ').nth(1).unwrap_or_default();
    let path = target.trim_start_matches("/cdn").trim_start_matches("/api/resolve-cache");
    let Some(HubFile { block, len, etag }) = state.files.get(path).cloned() else {
        return empty("404 Not Found\r\nx-error-code: EntryNotFound");
    };
    if target == path && etag.len() == 64 {
        let linked = format!("x-linked-etag: \"{etag}\"\r\nx-linked-size: {len}");
        return empty(&format!("302 Found\r\nlocation: {cdn_url}/cdn{path}\r\n{linked}"));
    }
    if target == path {
        return empty(&format!("307 Temporary Redirect\r\nlocation: /api/resolve-cache{path}"));
    }
    let etag = if etag.len() == 64 { "0".repeat(64) } else { etag };
    if request.starts_with("HEAD") {
        let head = format!("200 OK\r\netag: \"{etag}\"\r\ncontent-length: {len}");
        return HubResponse { head, ..Default::default() };
    }
    let mut response =
        HubResponse { block: block.to_vec(), start: offset(request), end: len, ..Default::default() };
    let mut announced_end = len;
    match state.faults.pop_front() {
        Some(HubFault::Break(bytes)) => response.end = response.start + bytes,
        Some(HubFault::Stall(bytes)) => (response.end, response.stalls) = (response.start + bytes, true),
        Some(HubFault::IgnoreRange) => response.start = 0,
        Some(HubFault::Corrupt) => response.block.iter_mut().for_each(|byte| *byte ^= 1),
        Some(HubFault::Overlong) => (response.end, announced_end) = (len + 1, len + 1),
        None => {}
    }
    let status = match response.start {
        0 => "200 OK".into(),
        start => format!("206 Partial Content\r\ncontent-range: bytes {start}-{}/{len}", len - 1),
    };
    response.head =
        format!("{status}\r\netag: \"{etag}\"\r\ncontent-length: {}", announced_end - response.start);
    response
}

async fn respond(stream: TcpStream, state: Arc<Mutex<HubState>>, cdn_url: String) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = String::new();
    while stream.read_line(&mut request).await? > 2 {}
    let HubResponse { head, block, mut start, end, stalls } =
        route(&request, &mut state.lock().unwrap(), &cdn_url);
    stream.write_all(format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n").as_bytes()).await?;
    while start < end {
        let rest = &block[start % block.len()..];
        start += stream.write(&rest[..rest.len().min(end - start)]).await?;
    }
    if stalls {
        stream.read_line(&mut request).await?;
    }
    stream.shutdown().await
}
