//! Delivers a message to an SMTP server.
//!
//! lettre speaks the protocol. TLS is added here, so that this node trusts the same certificates as all others.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    task::{self, Poll},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, node::Context};
use lettre::{
    Message,
    address::Envelope,
    transport::smtp::{
        self,
        authentication::{Credentials, Mechanism},
        client::{AsyncSmtpConnection, AsyncTokioStream},
        commands::{Mail, Rcpt, Rset, Starttls},
        extension::ClientId,
    },
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::client::TlsStream;

use crate::server_access::ServerAccess;

/// The waits until the server has accepted the user, and until it has accepted the message.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);
const SEND_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encryption {
    None,
    StartTls,
    FromStart,
}

pub(super) struct SmtpServer {
    pub(super) access: ServerAccess,
    pub(super) encryption: Encryption,
    pub(super) username: Option<String>,
}

impl SmtpServer {
    pub(super) async fn send(&self, message: &Message, cx: &Context) -> Result<()> {
        let mut session = timeout(LOGIN_TIMEOUT, Box::pin(self.log_in(cx))).await.unwrap_or_else(|_| {
            Err(self.access.unreachable(&"no answer").with_hint("port 465 needs `smtps://`"))
        })?;
        let send = async {
            let (envelope, refusals) = self.accepted_part(&mut session, message.envelope()).await?;
            session.send(&envelope, &message.formatted()).await.map_err(|error| self.convert(&error))?;
            refusals.into_iter().for_each(|refusal| cx.warn("email.refused", 1, || refusal));
            Ok::<_, Error>(())
        };
        timeout(SEND_TIMEOUT, Box::pin(send)).await.map_err(|_| self.access.unreachable(&"no answer"))??;
        // The message is accepted, whatever becomes of the goodbye.
        drop(timeout(Duration::from_secs(1), session.quit()).await);
        Ok(())
    }

    /// Asks for each of several recipients, because lettre gives up at the first that is refused. Also returns the refusals.
    async fn accepted_part(
        &self,
        session: &mut AsyncSmtpConnection,
        envelope: &Envelope,
    ) -> Result<(Envelope, Vec<Error>)> {
        let from = envelope.from().cloned();
        if envelope.to().len() == 1 || session.command(Mail::new(from.clone(), Vec::new())).await.is_err() {
            return Ok((envelope.clone(), Vec::new()));
        }
        let mut accepted = Vec::new();
        let mut refusals = Vec::new();
        for to in envelope.to() {
            match session.command(Rcpt::new(to.clone(), Vec::new())).await {
                Err(error) if error.is_permanent() && AsRef::<str>::as_ref(to).is_ascii() => {
                    refusals.push(Error::invalid(
                        "email.refused",
                        format!("{to} does not get the message: {error}"),
                    ));
                }
                _ => accepted.push(to.clone()),
            }
        }
        session.command(Rset).await.map_err(|error| self.convert(&error))?;
        Ok((Envelope::new(from, accepted).unwrap_or_else(|_| envelope.clone()), refusals))
    }

    async fn log_in(&self, cx: &Context) -> Result<AsyncSmtpConnection> {
        let stream = self.access.connect().await?;
        let client = match stream.local_addr().map_err(|error| self.access.unreachable(&error))? {
            SocketAddr::V4(address) => ClientId::Ipv4(*address.ip()),
            SocketAddr::V6(address) => ClientId::Ipv6(*address.ip()),
        };
        let stream: Box<dyn AsyncTokioStream> = match self.encryption {
            Encryption::None => Box::new(stream),
            Encryption::FromStart => {
                Box::new(SecureStream { greeting: b"", tls: self.access.secure(stream, cx).await? })
            }
            Encryption::StartTls => {
                let stream = self.request_tls(stream, &client).await?;
                Box::new(SecureStream {
                    greeting: b"220 ready\r\n",
                    tls: self.access.secure(stream, cx).await?,
                })
            }
        };
        let session = AsyncSmtpConnection::connect_with_transport(stream, &client).await;
        let mut session = session.map_err(|error| self.convert(&error))?;
        if let (Some(username), Some(password)) = (self.username.clone(), self.access.password(cx).await?) {
            let credentials = Credentials::new(username, password);
            session
                .auth(&[Mechanism::Plain, Mechanism::Login], &credentials)
                .await
                .map_err(|error| self.convert(&error))?;
        }
        Ok(session)
    }

    /// Speaks up to STARTTLS over a second handle of `stream`. Whatever that has buffered is dropped with it.
    async fn request_tls(&self, stream: TcpStream, client: &ClientId) -> Result<TcpStream> {
        let handles =
            stream.into_std().and_then(|stream| Ok((TcpStream::from_std(stream.try_clone()?)?, stream)));
        let (plain, stream) = handles.map_err(|error| self.access.unreachable(&error))?;
        let session = AsyncSmtpConnection::connect_with_transport(Box::new(plain), client).await;
        let mut session = session.map_err(|error| self.convert(&error))?;
        if !session.can_starttls() {
            return Err(self
                .access
                .unreachable(&"it does not offer STARTTLS")
                .with_hint("for a relay in a trusted network, set `tls: false`"));
        }
        session.command(Starttls).await.map_err(|error| self.convert(&error))?;
        drop(session);
        TcpStream::from_std(stream).map_err(|error| self.access.unreachable(&error))
    }

    fn convert(&self, error: &smtp::Error) -> Error {
        if !error.is_permanent() && !error.is_client() {
            return self.access.unreachable(error);
        }
        let message = format!("{} refuses the message: {error}", self.access.url);
        match error.status().map(u16::from) {
            // A flow keeps its items until the password is right.
            Some(530 | 534 | 535) => Error::new(ErrorKind::Unavailable, "email.refused", message)
                .with_hint("check `username`, `password` and `tls`"),
            _ => Error::invalid("email.refused", message),
        }
    }
}

#[derive(Debug)]
struct SecureStream {
    /// Read before the stream. lettre waits for a greeting, which a server does not repeat after STARTTLS.
    greeting: &'static [u8],
    tls: TlsStream<TcpStream>,
}

impl AsyncTokioStream for SecureStream {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.tls.get_ref().0.peer_addr()
    }
}

impl AsyncRead for SecureStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.greeting {
            [] => Pin::new(&mut self.tls).poll_read(cx, buffer),
            _ => Pin::new(&mut self.greeting).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for SecureStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}
