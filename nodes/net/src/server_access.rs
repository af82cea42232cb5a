//! A server that a node reaches over TCP, with or without TLS and a password.

use std::{fmt, io, path::PathBuf, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, node::Context};
use kailash_nodes_kit::{
    policy::{FileAccess, NodePolicy},
    secret::SecretRef,
    tls::http_config,
};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{self, CertificateError, pki_types::ServerName},
};
use url::Url;

/// A server, and the rights to connect to it.
#[derive(Clone, Debug)]
pub(crate) struct ServerAccess {
    /// The address, always with its port.
    pub(crate) url: Url,
    password: Option<SecretRef>,
    ca_file: Option<PathBuf>,
    policy: NodePolicy,
}

impl ServerAccess {
    /// Checks `url`, whose scheme must be one of `schemes`. Each comes with its default port.
    ///
    /// # Errors
    /// Code `server.url`, and those of the policy.
    pub(crate) fn new(
        url: &str,
        schemes: [(&str, u16); 2],
        password: Option<SecretRef>,
        ca_file: Option<&str>,
        access: &FileAccess,
    ) -> Result<Self> {
        let [(plain, _), (secure, _)] = schemes;
        let parse = || {
            let mut url = Url::parse(url.trim())
                .ok()
                .filter(|url| url.username().is_empty() && url.password().is_none())?;
            let (_, port) = schemes.into_iter().find(|(scheme, _)| *scheme == url.scheme())?;
            url.set_port(url.port().or(Some(port))).ok().map(|()| url)
        };
        let url = parse().ok_or_else(|| {
            Error::invalid(
                "server.url",
                format!("the address must be `{plain}://HOST:PORT` or `{secure}://HOST:PORT`"),
            )
            .with_hint("give a user and a password as `username` and `password`")
        })?;
        let policy = access.policy.clone();
        policy.check_url(&url)?;
        password.iter().try_for_each(|password| policy.check_secret(password))?;
        Ok(Self { url, password, ca_file: ca_file.map(|file| access.readable(file)).transpose()?, policy })
    }

    /// Returns the name or the address of the server.
    pub(crate) fn host(&self) -> &str {
        self.url.host_str().unwrap_or_default()
    }

    /// Reads the password, if there is one.
    pub(crate) async fn password(&self, cx: &Context) -> Result<Option<String>> {
        match &self.password {
            Some(password) => password.read("server.password", cx).await.map(Some),
            None => Ok(None),
        }
    }

    /// Opens a connection. The caller limits the time.
    pub(crate) async fn connect(&self) -> Result<TcpStream> {
        let addresses = self.policy.resolve(self.host(), self.url.port().unwrap_or_default()).await?;
        let stream = TcpStream::connect(&addresses[..])
            .await
            .and_then(|stream| stream.set_nodelay(true).map(|()| stream));
        stream.map_err(|error| self.unreachable(&error))
    }

    /// Starts TLS on `stream`.
    pub(crate) async fn secure(&self, stream: TcpStream, cx: &Context) -> Result<TlsStream<TcpStream>> {
        let ca_file = self.ca_file.clone();
        let config = cx.blocking(move || http_config(ca_file.as_deref(), &[])).await?;
        let name = ServerName::try_from(self.host().trim_matches(['[', ']']).to_owned());
        let name = name.map_err(|error| Error::invalid("server.url", error.to_string()))?;
        TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(|error| {
            self.unreachable(&format!("TLS has failed: {error}")).with_hint(self.tls_hint(&error))
        })
    }

    fn tls_hint(&self, error: &io::Error) -> String {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        let Some(rustls::Error::InvalidCertificate(fault)) = cause else {
            return "check that the scheme fits the port".to_owned();
        };

        match fault {
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => format!(
                "use a name that the certificate has as `subjectAltName`, or give the server a certificate for `{}`",
                self.host()
            ),
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => {
                "check the clock of this machine, or renew the certificate".to_owned()
            }
            _ if self.ca_file.is_some() => {
                "check that `ca_file` has the present certificate of the server, or that of its CA".to_owned()
            }
            _ => "set `ca_file` for a self-signed certificate".to_owned(),
        }
    }

    /// Returns an error after which a flow tries again.
    pub(crate) fn unreachable(&self, cause: &dyn fmt::Display) -> Error {
        Error::new(ErrorKind::Unavailable, "server.unreachable", format!("cannot use {}: {cause}", self.url))
    }
}
