//! Tests against servers with self-signed certificates.

use std::{path::Path, sync::Arc};

use kailash_core::{Error, Map, Result, Services, testing::NodeTest, value};
use kailash_test_support::certificates::{certificate, openssl};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        RootCertStore, ServerConfig,
        crypto::aws_lc_rs,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::WebPkiClientVerifier,
    },
};

use super::raw_server::serve;
use crate::http::HttpRequest;

/// Starts a TLS server that returns `response` for every request and closes the connection. Returns its port.
/// If `folder` has a `client.pem`, the server requires that certificate.
async fn start_device(folder: &Path, name: &str, response: &'static str) -> u16 {
    let file = |extension| folder.join(format!("{name}.{extension}"));
    let chain =
        CertificateDer::pem_file_iter(file("pem")).unwrap().map(std::result::Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_file(file("key")).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = match CertificateDer::from_pem_file(folder.join("client.pem")) {
        Ok(client) => {
            let mut roots = RootCertStore::empty();
            roots.add(client).unwrap();
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .build()
                .unwrap()
        }
        Err(_) => WebPkiClientVerifier::no_client_auth(),
    };
    let config = ServerConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap().with_client_cert_verifier(verifier);
    let acceptor = TlsAcceptor::from(Arc::new(config.with_single_cert(chain, key).unwrap()));
    let address = serve(move |stream: TcpStream| {
        let acceptor = acceptor.clone();
        async move {
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            let mut request = [0; 4096];
            if stream.read(&mut request).await.is_ok_and(|count| count > 0) {
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
            }
        }
    });
    address.await.rsplit(':').next().unwrap().parse().unwrap()
}

const JSON_RESPONSE: &str =
    "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 8\r\n\r\n{\"a\": 1}";

async fn get(url: String, ca_file: Option<&Path>) -> Result<Map> {
    let ca_file = ca_file.map(|file| file.display().to_string());
    let node = NodeTest::new::<HttpRequest>(value!({"ca_file": ca_file}), &Services::default())?;
    node.run(value!({"url": url})).await
}

async fn get_error(url: String, ca_file: Option<&Path>) -> Error {
    get(url, ca_file).await.unwrap_err()
}

#[tokio::test]
async fn ca_file_without_certificates_is_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "nothing").unwrap();
    let error = get_error("https://127.0.0.1:1/".to_owned(), Some(file.path())).await;
    assert_eq!((error.code(), error.place()), ("http.ca_file", file.path().to_str()));
    let error = get_error("https://127.0.0.1:1/".to_owned(), Some("/no/such/file".as_ref())).await;
    assert_eq!(error.code(), "io.not_found");
}

mod needs_openssl {
    use super::*;

    #[tokio::test]
    async fn client_certificate_is_presented_only_by_the_node_that_names_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name).display().to_string();
        certificate(folder.path(), "device");
        std::fs::write(file("empty.cnf"), "[req]\ndistinguished_name=req\n").unwrap();
        openssl(
            folder.path(),
            "req -x509 -config empty.cnf -newkey ed25519 -nodes -keyout client.pem -out client.pem -subj /CN=client \
             -addext basicConstraints=CA:FALSE",
        );
        let url = format!("https://127.0.0.1:{}", start_device(folder.path(), "device", JSON_RESPONSE).await);
        let services = Services::builder().with(crate::http::HttpClient::default()).unwrap().build();
        for cert_file in [Some("client.pem"), None] {
            let config = value!({"ca_file": (file("device.pem")), "cert_file": (cert_file.map(file))});
            let node = NodeTest::new::<HttpRequest>(config, &services).unwrap();
            let result = node.run(value!({"url": (url.as_str())})).await;
            assert_eq!(result.is_ok(), cert_file.is_some(), "{result:?}");
        }
    }

    #[tokio::test]
    async fn self_signed_certificate_is_trusted_only_with_ca_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name);
        certificate(folder.path(), "device");
        certificate(folder.path(), "other");
        let port = start_device(folder.path(), "device", JSON_RESPONSE).await;
        let url = |host: &str| format!("https://{host}:{port}/");
        let outputs = get(url("127.0.0.1"), Some(&file("device.pem"))).await.unwrap();
        assert_eq!(
            outputs.get("response").and_then(|response| response.get("content")),
            Some(&value!({"a": 1}))
        );

        for (host, ca_file) in [
            ("127.0.0.1", None),
            // Another certificate for the same name.
            ("127.0.0.1", Some(file("other.pem"))),
            // Another name.
            ("localhost", Some(file("device.pem"))),
        ] {
            let error = get_error(url(host), ca_file.as_deref()).await;
            assert_eq!(error.code(), "http.tls", "{host} {ca_file:?}: {error}");
            assert!(error.hint().unwrap().contains("ca_file"));
        }
    }

    #[tokio::test]
    async fn certificate_in_ssl_cert_file_is_trusted() {
        const URL: &str = "KAILASH_TEST_URL_OF_A_DEVICE";
        if let Ok(url) = std::env::var(URL) {
            get(url, None).await.unwrap();
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        certificate(folder.path(), "device");
        let port = start_device(folder.path(), "device", JSON_RESPONSE).await;
        // The variable affects the whole process, so this test runs itself in a child process.
        let mut child = tokio::process::Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "http::tests::tls::needs_openssl::certificate_in_ssl_cert_file_is_trusted"]);
        child.env(URL, format!("https://127.0.0.1:{port}/"));
        for (variable, is_trusted) in [("SSL_CERT_FILE", true), ("ANOTHER_FILE", false)] {
            let run = child.env(variable, folder.path().join("device.pem")).output().await.unwrap();
            assert!(String::from_utf8_lossy(&run.stdout).contains("running 1 test"));
            assert_eq!(run.status.success(), is_trusted, "{variable}");
            child.env_remove("SSL_CERT_FILE");
        }
    }

    #[tokio::test]
    async fn response_without_close_notify_is_truncated() {
        let folder = tempfile::tempdir().unwrap();
        certificate(folder.path(), "device");
        let response = "HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\ncontent-length: 100\r\n\r\nhalf";
        let port = start_device(folder.path(), "device", response).await;
        let url = format!("https://127.0.0.1:{port}/");
        assert_eq!(get_error(url, Some(&folder.path().join("device.pem"))).await.code(), "http.io");
    }
}
