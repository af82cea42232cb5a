//! Delivers a message to an SMTP server, and turns its refusals into errors.

use std::{io, net::IpAddr, time::Duration};

use kailash_core::{Error, ErrorKind, Result, node::Context};
use lettre::{Address, Message};
use tokio::time::timeout;

use super::{
    login::LoginMechanism,
    refusal::{MAX_UNKNOWN_TIME, RefusalCause, UnknownRecipients},
    session::{REPLY_TIMEOUT, SmtpReply, SmtpSession, SmtpStream},
};
use crate::{outage::as_outage, server_access::ServerAccess};

/// The wait for a connection, and for the handshake of TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The usual port for TLS from the start.
pub(super) const SMTPS_PORT: u16 = 465;

/// The code of the reply that asks for the message.
const START_INPUT: u16 = 354;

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
    pub(super) unknown: UnknownRecipients,
}

impl SmtpServer {
    pub(super) async fn send(&self, message: &Message, cx: &Context) -> Result<()> {
        let (mut stream, client) = Box::pin(self.connect(cx)).await.map_err(as_outage)?;
        let mut session = SmtpSession::new(&mut *stream);
        let outcome = Box::pin(self.converse(&mut session, &client, message, cx)).await;

        // The outcome stands, whatever becomes of the goodbye.
        drop(timeout(QUIT_TIMEOUT, session.command("QUIT")).await);
        outcome
    }

    /// Returns a stream with the configured encryption, and the name of the client on it.
    async fn connect(&self, cx: &Context) -> Result<(Box<dyn SmtpStream>, String)> {
        let no_answer = |_| self.access.unreachable(&"no answer");
        let mut stream = timeout(CONNECT_TIMEOUT, self.access.connect()).await.map_err(no_answer)??;
        let client = match stream.local_addr().map_err(|error| self.lost(&error))?.ip() {
            IpAddr::V4(address) => format!("[{address}]"),
            IpAddr::V6(address) => format!("[IPv6:{address}]"),
        };

        match self.encryption {
            Encryption::None => return Ok((Box::new(stream), client)),
            Encryption::StartTls => self.request_tls(&mut SmtpSession::new(&mut stream), &client).await?,
            Encryption::FromStart => {}
        }
        let secured = timeout(CONNECT_TIMEOUT, self.access.secure(stream, cx)).await.map_err(no_answer)??;
        Ok((Box::new(secured), client))
    }

    async fn request_tls(&self, session: &mut SmtpSession<'_>, client: &str) -> Result<()> {
        self.await_greeting(session).await?;
        self.require_success(session.hello(client).await, "it refuses this client")?;

        if !session.offers("STARTTLS") {
            let error = self.access.unreachable(&"it does not offer STARTTLS");
            return Err(error.with_hint("for a relay in a trusted network, set `tls: false`"));
        }
        self.require_success(session.command("STARTTLS").await, "it refuses STARTTLS")
    }

    async fn await_greeting(&self, session: &mut SmtpSession<'_>) -> Result<()> {
        // A server that waits for TLS never greets, so the long wait would only delay the hint.
        let may_await_tls =
            self.encryption != Encryption::FromStart && self.access.url.port() == Some(SMTPS_PORT);
        let limit = if may_await_tls { CONNECT_TIMEOUT } else { REPLY_TIMEOUT };

        match session.reply_within(limit).await {
            Err(error) if self.encryption != Encryption::FromStart => {
                Err(self.lost(&error).with_hint("check the port; 465 needs `smtps://`"))
            }
            greeting => self.require_success(greeting, "it refuses the connection"),
        }
    }

    async fn converse(
        &self,
        session: &mut SmtpSession<'_>,
        client: &str,
        message: &Message,
        cx: &Context,
    ) -> Result<()> {
        // A server does not repeat its greeting after STARTTLS.
        if self.encryption != Encryption::StartTls {
            self.await_greeting(session).await?;
        }
        self.require_success(session.hello(client).await, "it refuses this client")?;
        self.log_in(session, cx).await.map_err(as_outage)?;

        let content = message.formatted();
        self.name_sender(session, message, &content).await?;
        let refusals = self.name_recipients(session, message.envelope().to()).await?;
        self.transfer(session, &content).await?;

        if refusals.is_empty() {
            return Ok(());
        }
        // The error is final whatever its reasons are, because each attempt would send the message to the others again.
        let reasons: Vec<&str> = refusals.iter().map(Error::message).collect();
        let problem = format!("the message was sent only to the other recipients: {}", reasons.join("; "));
        Err(Error::invalid("email.refused", problem).with_hint("correct or remove the refused addresses"))
    }

    async fn log_in(&self, session: &mut SmtpSession<'_>, cx: &Context) -> Result<()> {
        let (Some(username), Some(password)) = (&self.username, self.access.password(cx).await?) else {
            return Ok(());
        };

        let offered = session.mechanisms();
        let Some(mechanism) = LoginMechanism::choose(&offered) else {
            if offered.is_empty() {
                let hint = "set `tls: true`, or remove `username` and `password` for an open relay";
                return Err(self.refuses_all("offers no login").with_hint(hint));
            }
            let error = self.refuses_all(&format!("offers a login only with {:.100}", offered.join(", ")));
            return Err(error.with_hint("enable PLAIN, LOGIN or CRAM-MD5 at the server"));
        };

        let reply =
            mechanism.log_in(session, username, &password).await.map_err(|error| self.lost(&error))?;
        if !reply.is_success() {
            let error = self.refuses_all(&format!("refuses the login: {reply}"));
            return Err(error.with_hint("check `username`, `password` and `tls`"));
        }
        Ok(())
    }

    /// The sender comes from the config, so its refusal concerns all messages.
    async fn name_sender(
        &self,
        session: &mut SmtpSession<'_>,
        message: &Message,
        content: &[u8],
    ) -> Result<()> {
        let envelope = message.envelope();
        let sender = envelope.from().map(Address::to_string).unwrap_or_default();
        let mut command = format!("MAIL FROM:<{sender}>");

        // Only the part of an address before its `@` has no form in ASCII.
        let mut addresses = envelope.from().into_iter().chain(envelope.to());
        if let Some(address) = addresses.find(|address| !address.user().is_ascii()) {
            if !session.offers("SMTPUTF8") {
                let message =
                    format!("{} lacks SMTPUTF8, which the address {address} needs", self.access.url);
                let error =
                    Error::invalid("email.refused", message).with_hint("use only ASCII before the `@`");
                return Err(if sender.is_ascii() { error } else { as_outage(error) });
            }
            command.push_str(" SMTPUTF8");
        }
        if !content.is_ascii() && session.offers("8BITMIME") {
            command.push_str(" BODY=8BITMIME");
        }

        let reply = session.command(&command).await.map_err(|error| self.lost(&error))?;
        if !reply.is_success() {
            return Err(as_outage(self.refusal("the sender", &reply)));
        }
        Ok(())
    }

    /// Returns the refusals of single recipients. It fails unless one is accepted and none is deferred.
    async fn name_recipients(
        &self,
        session: &mut SmtpSession<'_>,
        recipients: &[Address],
    ) -> Result<Vec<Error>> {
        let mut refusals = Vec::new();
        let mut deferral = None;
        for recipient in recipients {
            let reply = session.command(&format!("RCPT TO:<{recipient}>")).await;
            let reply = reply.map_err(|error| self.lost(&error))?;
            if reply.is_success() {
                self.unknown.forget(recipient);
                continue;
            }

            let subject = format!("the recipient {recipient}");
            match RefusalCause::of(&reply) {
                RefusalCause::Deferred | RefusalCause::Client => return Err(self.refusal(&subject, &reply)),
                // The others are still named, so that the times of all unknown recipients run together.
                RefusalCause::Unknown if self.unknown.record(recipient) < MAX_UNKNOWN_TIME => {
                    deferral = Some(self.refusal(&subject, &reply));
                }
                RefusalCause::Unknown => {
                    let message = format!("{} still cannot find {subject}: {reply}", self.access.url);
                    refusals.push(Error::invalid("email.refused", message).with_hint("check the address"));
                }
                RefusalCause::Relay | RefusalCause::Item => refusals.push(self.refusal(&subject, &reply)),
            }
        }

        if let Some(deferral) = deferral {
            return Err(deferral);
        }
        if refusals.len() < recipients.len() {
            return Ok(refusals);
        }
        // The item is kept if an operator can make the server accept one of its recipients.
        match refusals.into_iter().max_by_key(|refusal| refusal.kind() == ErrorKind::Unavailable) {
            Some(refusal) => Err(refusal),
            None => Ok(Vec::new()),
        }
    }

    async fn transfer(&self, session: &mut SmtpSession<'_>, content: &[u8]) -> Result<()> {
        let reply = session.command("DATA").await.map_err(|error| self.lost(&error))?;
        if reply.code != START_INPUT {
            return Err(self.refusal("the message", &reply));
        }

        let reply = session.message(content).await.map_err(|error| self.lost(&error))?;
        if !reply.is_success() {
            return Err(self.refusal("the message", &reply));
        }
        Ok(())
    }

    /// Checks a reply from before any message was named. So even a permanent refusal is no fault of the item.
    fn require_success(&self, reply: io::Result<SmtpReply>, refusal: &str) -> Result<()> {
        match reply {
            Ok(reply) if reply.is_success() => Ok(()),
            Ok(reply) => Err(self.access.unreachable(&format!("{refusal}: {reply}"))),
            Err(error) => Err(self.lost(&error)),
        }
    }

    /// Returns the error for a `reply` that does not accept `subject`.
    fn refusal(&self, subject: &str, reply: &SmtpReply) -> Error {
        let refusal = format!("refuses {subject}: {reply}");
        match RefusalCause::of(reply) {
            RefusalCause::Deferred | RefusalCause::Unknown => {
                self.access.unreachable(&format!("it defers {subject}: {reply}"))
            }
            RefusalCause::Client | RefusalCause::Relay => {
                self.refuses_all(&refusal).with_hint("check `from`, `username`, `password` and `tls`")
            }
            RefusalCause::Item => Error::invalid("email.refused", format!("{} {refusal}", self.access.url)),
        }
    }

    fn refuses_all(&self, problem: &str) -> Error {
        Error::new(ErrorKind::Unavailable, "email.refused", format!("{} {problem}", self.access.url))
    }

    fn lost(&self, error: &io::Error) -> Error {
        self.access.unreachable(error)
    }
}
