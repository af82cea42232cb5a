//! Tests that the login for the date settings trusts the same servers as the driver.

use std::{path::Path, sync::Arc};

use kailash_test_support::certificates::{authority, signed_certificate};
use sqlx::{Connection, PgConnection, postgres::PgConnectOptions};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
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

use super::date_settings;

/// How far a client has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    Abandoned,
    Anonymous,
    WithCertificate,
}

/// Returns an acceptor with the certificate `name`, which accepts client certificates of the authority `ca`.
fn acceptor(folder: &Path, name: &str) -> TlsAcceptor {
    let certificate = |name: &str| CertificateDer::from_pem_file(folder.join(format!("{name}.pem"))).unwrap();
    let key = PrivateKeyDer::from_pem_file(folder.join(format!("{name}.key"))).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());

    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca")).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let clients = clients.allow_unauthenticated().build().unwrap();

    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_client_cert_verifier(clients).with_single_cert(vec![certificate(name)], key);
    TlsAcceptor::from(Arc::new(config.unwrap()))
}

/// Serves one client until its startup message begins. Without an `acceptor`, the server offers no TLS.
async fn serve(listener: &TcpListener, acceptor: Option<&TlsAcceptor>) -> Login {
    let (mut socket, _) = listener.accept().await.unwrap();
    socket.read_exact(&mut [0; 8]).await.unwrap();

    let Some(acceptor) = acceptor else {
        socket.write_u8(b'N').await.unwrap();
        return if socket.read_u8().await.is_ok() { Login::Anonymous } else { Login::Abandoned };
    };

    socket.write_u8(b'S').await.unwrap();
    let Ok(mut socket) = acceptor.accept(socket).await else { return Login::Abandoned };
    socket.read_u8().await.unwrap();

    let (_, session) = socket.get_ref();
    if session.peer_certificates().is_some() { Login::WithCertificate } else { Login::Anonymous }
}

#[tokio::test]
async fn both_logins_trust_the_same_servers() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    authority(folder, "ca");
    signed_certificate(folder, "ca", "right", "IP:127.0.0.1", 2);
    signed_certificate(folder, "ca", "misnamed", "DNS:other", 2);
    signed_certificate(folder, "ca", "expired", "IP:127.0.0.1", -1);

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();

    for (certificate, settings, expected) in [
        (None, "prefer", Login::Anonymous),
        (None, "require", Login::Abandoned),
        (Some("expired"), "prefer", Login::Anonymous),
        (Some("expired"), "require", Login::Anonymous),
        (Some("right"), "require&sslcert=@/right.pem&sslkey=@/right.key", Login::WithCertificate),
        (Some("right"), "verify-ca", Login::Abandoned),
        (Some("expired"), "verify-ca&sslrootcert=@/ca.pem", Login::Abandoned),
        (Some("misnamed"), "verify-ca&sslrootcert=@/ca.pem", Login::Anonymous),
        (Some("right"), "verify-full", Login::Abandoned),
        (Some("misnamed"), "verify-full&sslrootcert=@/ca.pem", Login::Abandoned),
        (Some("right"), "verify-full&sslrootcert=@/ca.pem", Login::Anonymous),
    ] {
        let acceptor = certificate.map(|name| acceptor(folder, name));
        let query = settings.replace('@', folder.to_str().unwrap());
        let options: PgConnectOptions = format!("postgres://app@{address}?sslmode={query}").parse().unwrap();

        let (driver, _) =
            tokio::join!(serve(&listener, acceptor.as_ref()), PgConnection::connect_with(&options));
        let (ours, _) =
            tokio::join!(serve(&listener, acceptor.as_ref()), date_settings::statements(&options));

        assert_eq!(driver, expected, "{certificate:?}, {settings}");
        assert_eq!(ours, expected, "{certificate:?}, {settings}");
    }
}
