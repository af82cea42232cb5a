//! TLS of the API: the host presents its certificate, and reloads a renewed one without a restart.

use std::{fs, path::Path, sync::Arc};

use kailash_core::{Registry, Services};
use kailash_host::lifecycle::Host;
use kailash_host_base::config::Layers;
use kailash_test_support::certificates::{authority, openssl, signed_certificate};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_util::sync::CancellationToken;

use crate::{Listener, testing::RESPONSE_GRACE_PERIOD, tests::serve::certificates::client};

/// Creates an authority `NAME.pem`, and a certificate with its key in `host.pem` and `host.key`.
fn certificate(folder: &Path, name: &str) {
    authority(folder, name);
    signed_certificate(folder, name, "host", "IP:127.0.0.1", 2);
}

fn settings(folder: &Path) -> [String; 4] {
    let path = |name: &str| folder.join(name).display().to_string();
    [
        format!("host.data={}", path("data")),
        "http.listen=127.0.0.1:0".to_owned(),
        format!("identity.tls.certificates={}", path("host.pem")),
        format!("identity.tls.key={}", path("host.key")),
    ]
}

async fn host(folder: &Path) -> kailash_core::Result<Arc<Host>> {
    let config =
        Layers::new().settings(settings(folder).iter().map(String::as_str)).unwrap().config().unwrap();
    Host::with(config, Registry::new(), Services::builder().build()).await.map(Arc::new)
}

mod needs_openssl {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn api_serves_tls_and_reloads_a_renewed_certificate() {
        let folder = TempDir::new().unwrap();
        certificate(folder.path(), "first");
        let host = host(folder.path()).await.unwrap();
        let listener = Listener::bind(Arc::clone(&host)).await.unwrap();
        let url = format!("{}/health", listener.url());
        let address = listener.address();
        let stop = CancellationToken::new();
        assert!(url.starts_with("https://127.0.0.1:"), "{url}");
        let serving = tokio::spawn(listener.serve(stop.clone(), RESPONSE_GRACE_PERIOD));

        let first = client(folder.path(), "first");
        assert!(first.get(&url).send().await.unwrap().status().is_success());
        let mut plain = TcpStream::connect(address).await.unwrap();
        plain.write_all(b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        let mut response = Vec::new();
        // The connection may be reset.
        drop(plain.read_to_end(&mut response).await);
        assert!(!response.starts_with(b"HTTP"), "plain HTTP gets no HTTP response");

        let tls = host.identity.tls.as_ref().unwrap();
        assert!(!tls.reload().unwrap(), "nothing changed");
        fs::write(folder.path().join("host.pem"), "half a file").unwrap();
        assert_eq!(tls.reload().unwrap_err().code(), "tls.files");
        assert!(
            first.get(&url).send().await.unwrap().status().is_success(),
            "the old certificate stays in use"
        );
        certificate(folder.path(), "second");
        assert!(tls.reload().unwrap());
        assert!(client(folder.path(), "second").get(&url).send().await.unwrap().status().is_success());
        // Use a new client, because the first one could resume its TLS session.
        let error = client(folder.path(), "first").get(&url).send().await.unwrap_err();
        assert!(error.is_connect(), "the new certificate has another issuer: {error:?}");

        stop.cancel();
        serving.await.unwrap();
    }

    #[tokio::test]
    async fn invalid_certificate_files_are_rejected_at_startup() {
        let folder = TempDir::new().unwrap();
        let error = host(folder.path()).await.err().unwrap();
        assert!(error.to_string().contains("host.pem"), "{error}");
        certificate(folder.path(), "first");
        let good = fs::read(folder.path().join("host.key")).unwrap();
        fs::write(folder.path().join("host.key"), "no key").unwrap();
        let refused = host(folder.path()).await.err().unwrap();
        assert!(
            refused.code() == "tls.files" && refused.place().is_some_and(|place| place.ends_with("host.key"))
        );
        openssl(folder.path(), "ecparam -name prime256v1 -genkey -noout -out host.key");
        let refused = host(folder.path()).await.err().unwrap();
        assert!(
            refused.hint().is_some_and(|hint| hint.contains("the key of the first certificate")),
            "{refused:?}"
        );
        fs::write(folder.path().join("host.key"), good).unwrap();
        host(folder.path()).await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_expired_certificate_is_a_warning_and_a_metric_until_it_is_renewed() {
        let folder = TempDir::new().unwrap();
        authority(folder.path(), "first");
        signed_certificate(folder.path(), "first", "host", "IP:127.0.0.1", -1);
        let host = host(folder.path()).await.unwrap();
        let state = async || {
            let metrics = host.metrics.text().await.unwrap();
            let name =
                r#"kailash_certificate_expiry_timestamp_seconds{setting="identity.tls.certificates"} "#;
            let expiry: i64 =
                metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap();
            let days_left = ((expiry - jiff::Timestamp::now().as_second()) as f64 / 86_400.0).round() as i64;
            (
                days_left,
                host.findings()
                    .unwrap()
                    .iter()
                    .any(|finding| finding.warning && finding.code == "tls.expired"),
            )
        };
        assert_eq!(state().await, (-1, true));
        signed_certificate(folder.path(), "first", "host", "IP:127.0.0.1", 100);
        assert!(host.identity.tls.as_ref().unwrap().reload().unwrap());
        assert_eq!(state().await, (100, false));
    }
}
