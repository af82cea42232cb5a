//! The host under test. It has only node types without side effects, so no document reaches files, processes or the
//! network.

use std::{
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    sync::{Arc, Mutex, Once},
    time::{Duration, Instant},
};

use kailash_core::{Registry, Services};
use kailash_host::lifecycle::Host;
use kailash_host_base::config::Layers;
use kailash_nodes::{
    logic::{Expression, Merge, Switch},
    ops::NodeMetrics,
    stream::Timer,
    text::Template,
    wait::SignalWait,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::testing::TestServer;

/// Timeout of a response. A run of a timer without a count never responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the host may work on a possibly incomplete request before the client closes its side.
const GRACE_PERIOD: Duration = Duration::from_millis(25);

/// The location and the message of each panic in this process, including those that the host catches.
static PANICS: Mutex<Vec<(String, String)>> = Mutex::new(Vec::new());

/// The panics since the last call.
pub(super) fn take_panics() -> Vec<(String, String)> {
    std::mem::take(&mut PANICS.lock().unwrap())
}

fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let location = panic.location().map(ToString::to_string).unwrap_or_default();
            PANICS.lock().unwrap().push((location, panic.payload_as_str().unwrap_or_default().to_owned()));
            previous_hook(panic);
        }));
    });
}

fn harmless_types() -> kailash_core::Result<Registry> {
    let mut registry = Registry::new();
    registry.register::<Expression>()?;
    registry.register::<Merge>()?;
    registry.register::<SignalWait>()?;
    registry.register::<Switch>()?;
    registry.register::<Template>()?;
    registry.register::<Timer>()?;
    Ok(registry)
}

/// A host on a free loopback port, with its own Tokio runtime.
pub(super) struct FuzzedHost {
    pub(super) address: SocketAddr,
    server: TestServer,
    runtime: Runtime,
    _data: TempDir,
}

impl FuzzedHost {
    pub(super) fn start() -> Self {
        record_panics();
        let data = tempfile::tempdir().unwrap();
        let folder = format!("host.data={}", data.path().display());
        let settings = [folder.as_str(), "http.listen=127.0.0.1:0", "host.drain_s=1"];
        let config = Layers::new().settings(settings).unwrap().config().unwrap();
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let server = runtime.block_on(async {
            let services = Services::builder().with(NodeMetrics::default()).unwrap().build();
            let host = Arc::new(Host::with(config, harmless_types().unwrap(), services).await.unwrap());
            TestServer::serve(host, GRACE_PERIOD).await
        });
        Self { address: server.address, server, runtime, _data: data }
    }

    pub(super) fn stop(self) {
        let stopping = async {
            self.server.host.shutdown().await;
            self.server.close().stop().await;
        };
        let stopped =
            self.runtime.block_on(async { tokio::time::timeout(Duration::from_secs(60), stopping).await });
        self.runtime.shutdown_timeout(RESPONSE_TIMEOUT);
        stopped.expect("the host stops within a minute");
    }

    /// Sends a valid request with a JSON body. Returns the status and the body of the response.
    pub(super) fn send_valid(&self, method_and_path: &str, body: &str) -> (u16, String) {
        let address = self.address;
        let length = body.len();
        let request = format!(
            "{method_and_path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        let mut stream = self.connect(request.as_bytes(), Duration::from_secs(60));
        let mut response = Vec::new();
        stream.read_to_end(&mut response).expect("the host responds");
        parse(&response)
    }

    /// Sends bytes. Returns the status and the start of the body of the response; status 0 if there is none.
    pub(super) fn send(&self, request: &[u8], is_complete: bool) -> (u16, String) {
        let mut stream = self.connect(request, if is_complete { RESPONSE_TIMEOUT } else { GRACE_PERIOD });
        let mut response = Vec::new();
        let mut buffer = [0; 4096];
        let started = Instant::now();
        while started.elapsed() < RESPONSE_TIMEOUT && response.len() < 1 << 20 {
            match stream.read(&mut buffer) {
                Ok(0) | Err(_) => break,
                Ok(length) => response.extend_from_slice(&buffer[..length]),
            }
            // An event stream has no end.
            stream.set_read_timeout(Some(GRACE_PERIOD)).unwrap();
        }
        // The host may have closed the connection already.
        drop(stream.shutdown(Shutdown::Both));
        parse(&response)
    }

    fn connect(&self, request: &[u8], read_timeout: Duration) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).expect("the host listens");
        stream.set_read_timeout(Some(read_timeout)).unwrap();
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT)).unwrap();
        // The host may reject a request before all of it has arrived.
        drop(stream.write_all(request));
        stream
    }
}

fn parse(response: &[u8]) -> (u16, String) {
    let response = String::from_utf8_lossy(response);
    let response = response.trim_start_matches("HTTP/1.1 100 Continue\r\n\r\n");
    let status = response.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    (status, response.split_once("\r\n\r\n").map_or("", |(_, body)| body).to_owned())
}
