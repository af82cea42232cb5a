//! TLS trust of a host and its nodes: self-signed certificates, and machines without any trusted certificate.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    process::Command,
    sync::{
        Arc,
        mpsc::{Receiver, channel},
    },
    thread,
    time::{Duration, Instant},
};

use kailash_test_support::{certificates::openssl, host::HostProcess};
use serde_json::json;
use tokio_rustls::rustls::{
    ServerConfig, ServerConnection, StreamOwned,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use crate::{
    cli::support::{CommandOutput, Folder},
    http_client,
};

/// Recorded instead of a path when a connection carries no request.
const REFUSED: &str = "refused";

/// The paths of alerts, metrics and spans.
const PATHS: [&str; 3] = ["/alerts", "/v1/metrics", "/v1/traces"];

/// A folder with two self-signed certificates, `server.pem` and `other.pem`, and the empty file `none.pem`.
fn folder() -> Folder {
    let folder = Folder::with("none.pem", "");
    for name in ["server", "other"] {
        let arguments = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout {name}.key -out {name}.pem \
             -days 2 -subj /CN={name} -addext subjectAltName=IP:127.0.0.1"
        );
        openssl(&folder.path(""), &arguments);
    }
    folder
}

/// Starts a server that accepts every request. Returns its URL and a receiver of the request paths.
fn server(folder: &Folder, scheme: &'static str) -> (String, Receiver<String>) {
    let chain = vec![CertificateDer::from_pem_file(folder.path("server.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(folder.path("server.key")).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = Arc::new(config.with_single_cert(chain, key).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("{scheme}://{}", listener.local_addr().unwrap());
    let (sender, paths) = channel();
    thread::spawn(move || {
        for stream in listener.incoming().map(Result::unwrap) {
            let path = match scheme {
                "https" => serve_request(StreamOwned::new(
                    ServerConnection::new(Arc::clone(&config)).unwrap(),
                    stream,
                )),
                _ => serve_request(stream),
            };
            drop(sender.send(path.unwrap_or_else(|| REFUSED.to_owned())));
        }
    });
    (url, paths)
}

/// Serves one request and returns its path.
fn serve_request(stream: impl Read + Write) -> Option<String> {
    let mut stream = BufReader::new(stream);
    let head: Vec<String> =
        stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let path = head.first()?.split(' ').nth(1)?.to_owned();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    stream.read_exact(&mut vec![0; length.unwrap_or(0)]).ok()?;
    let mut stream = stream.into_inner();
    stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").ok()?;
    stream.flush().ok().map(|()| path)
}

/// Returns a `kailash` command that trusts only the certificates in `trusted`.
fn command(folder: &Folder, trusted: &str, arguments: &[&str]) -> Command {
    let mut command = folder.command(arguments);
    command.env("SSL_CERT_FILE", trusted).env_remove("SSL_CERT_DIR");
    command
}

/// Starts a host that sends an alert, metrics and spans to a server. Returns the paths that arrived, once all did or a
/// connection was refused.
async fn delivered_paths(scheme: &'static str, trusted: &str, settings: &[&str]) -> Vec<String> {
    let folder = folder();
    let (url, paths) = server(&folder, scheme);
    let mut serve = command(&folder, trusted, &["serve", "--data", "data", "--listen", "127.0.0.1:0"]);
    let targets = [format!("monitor.webhook={url}/alerts"), format!("telemetry.otlp_endpoint={url}")];
    for setting in targets.iter().map(String::as_str).chain(settings.iter().copied()) {
        serve.args(["--set", setting]);
    }
    serve.env("OTEL_BSP_SCHEDULE_DELAY", "200").env("OTEL_METRIC_EXPORT_INTERVAL", "1000");
    let host = HostProcess::serve(&folder, &serve);
    let url = host.url.clone();

    let slow =
        json!({"operation": "record_metric", "edge_node": "press", "metric_type": "latency", "value": 3});
    let workflow = json!({"format": "1.0", "name": "slow", "nodes": {"slow": {"type": "EdgeMonitoring", "config": slow}}});
    let run = http_client::new().post(format!("{url}/execute")).json(&json!({"workflow": workflow}));
    let run = run.send().await.unwrap();
    assert_eq!(run.status(), 200, "{:?}", run.text().await);
    let output = CommandOutput::from_output(
        command(&folder, trusted, &["monitor", "--once", "--url", &url]).output().unwrap(),
    );
    assert_eq!(output.code, 0, "{output:?}");

    let mut arrived = BTreeSet::new();
    let deadline = Instant::now() + Duration::from_secs(60);
    while arrived.len() < PATHS.len() && !arrived.contains(REFUSED) && Instant::now() < deadline {
        arrived.extend(paths.recv_timeout(Duration::from_secs(1)).ok());
    }
    arrived.into_iter().collect()
}

#[tokio::test]
async fn self_signed_webhook_and_collector_are_trusted_if_their_certificate_is_configured() {
    assert_eq!(delivered_paths("https", "server.pem", &[]).await, PATHS);
    let named = ["monitor.webhook_ca_file=server.pem", "telemetry.otlp_ca_file=server.pem"];
    assert_eq!(delivered_paths("https", "none.pem", &named).await, PATHS);
    assert_eq!(delivered_paths("https", "other.pem", &[]).await, [REFUSED]);
}

#[tokio::test]
async fn a_host_needs_no_trusted_certificates_for_plain_http() {
    assert_eq!(delivered_paths("http", "none.pem", &[]).await, PATHS);
    assert_eq!(delivered_paths("https", "none.pem", &[]).await, [REFUSED]);
}

#[test]
fn a_node_needs_no_trusted_certificates_for_plain_http() {
    let folder = folder();
    let request = |scheme| {
        let node = json!({"type": "HTTPRequest", "config": {"url": server(&folder, scheme).0}});
        folder.write("w.json", json!({"format": "1.0", "nodes": {"get": node}}).to_string());
        CommandOutput::from_output(
            command(&folder, "none.pem", &["run", "w.json", "--json"]).output().unwrap(),
        )
    };
    let plain = request("http");
    let secure = request("https");
    assert_eq!(plain.code, 0, "{plain:?}");
    assert_ne!(secure.code, 0, "{secure:?}");
    assert!(secure.out.contains("correct or unset SSL_CERT_FILE"), "{secure:?}");
}
