//! `SendEmail`: sends a message over SMTP.

mod login;
mod message;
mod refusal;
mod session;
mod smtp;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{
    policy::{FileAccess, is_loopback},
    secret::SecretRef,
    signal_link::sending_links,
};
use schemars::JsonSchema;
use serde::Deserialize;

use self::{
    message::{compose, parse_mailbox},
    refusal::UnknownRecipients,
    smtp::{Encryption, SMTPS_PORT, SmtpServer},
};
use crate::server_access::ServerAccess;

/// Sends an e-mail over SMTP. After a crash a flow may send it again, with the same `Message-ID`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SendEmail {
    /// The server: `smtp://HOST:587` with STARTTLS, or `smtps://HOST:465` with TLS from the start.
    #[schemars(transform = Role::Server)]
    server: String,
    /// Whether `smtp://` must use STARTTLS [default: true, unless the server is on loopback]. Without TLS, no password
    /// leaves this machine.
    tls: Option<bool>,
    /// The user name.
    #[schemars(transform = Role::Data)]
    username: Option<String>,
    /// A reference to the password: `env:NAME` or `file:PATH`.
    password: Option<SecretRef>,
    /// A PEM file with the certificate of the server or its CA [default: those that this machine trusts].
    #[schemars(transform = Role::TlsFile)]
    ca_file: Option<String>,
    /// The sender, such as `Press 7 <press7@plant.example>`.
    #[schemars(transform = Role::Data)]
    from: String,
}

impl SendEmail {
    fn smtp_server(&self, files: &FileAccess) -> Result<SmtpServer> {
        let schemes = [("smtp", 587), ("smtps", SMTPS_PORT)];
        let access =
            ServerAccess::new(&self.server, schemes, self.password.clone(), self.ca_file.as_deref(), files)
                .map_err(|error| error.at("server"))?;
        let is_local = is_loopback(access.host());
        let encryption = match access.url.scheme() {
            "smtps" => Encryption::FromStart,
            _ if self.tls.unwrap_or(!is_local) => Encryption::StartTls,
            _ => Encryption::None,
        };
        if self.username.is_some() != self.password.is_some() {
            return Err(
                Error::invalid("config.invalid", "`username` and `password` need each other").at("username")
            );
        }
        if self.password.is_some() && encryption == Encryption::None && !is_local {
            return Err(Error::invalid("config.invalid", "the password would be sent without TLS")
                .at("tls")
                .with_hint("remove `tls: false`; set `ca_file` for a self-signed certificate"));
        }
        Ok(SmtpServer {
            access,
            encryption,
            username: self.username.clone(),
            unknown: UnknownRecipients::default(),
        })
    }
}

ports! {
    inputs In {
        TO as Recipient: required(Kind::Any, "An address, or a list of them."),
        SUBJECT as Data: required(Kind::Text, "The subject. Line breaks become spaces."),
        TEXT as Data: required(Kind::Text, "The message, as plain text."),
        // With the kind `Any`, `from` would feed the item into it.
        CC as Recipient: optional(Kind::List, "Further addresses."),
        ATTACHMENTS as ReadFile: optional(
            Kind::List,
            "Paths of files, or maps of `name` and `content`, which is text or bytes. At most 25 MiB in all.",
        ),
    }
    outputs Out {
        MESSAGE_ID: new(Kind::Text, "The `Message-ID` of the message that the server has taken."),
    }
}

impl NodeType for SendEmail {
    fn spec() -> Spec {
        Spec::new("SendEmail", "messaging", "Sends an e-mail.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Effectful)
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        parse_mailbox(&self.from).map_err(|error| error.at("from"))?;
        self.smtp_server(&FileAccess::default()).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let files = FileAccess::of(cx);
        let server = Arc::new(self.smtp_server(&files)?);
        let from = parse_mailbox(&self.from)?;
        let body = Body::future(move |inputs: Inputs, cx: Context| {
            let server = Arc::clone(&server);
            let files = files.clone();
            let from = from.clone();
            async move {
                let key = blake3::hash(cx.idempotency_key().as_bytes()).to_hex();
                let id = format!("<{}@{}>", &key[..32], from.email.domain());
                let message_id = id.clone();
                let message = cx.blocking(move || compose(inputs, from, message_id, &files)).await?;
                server.send(&message, &cx).await?;
                Ok(Outputs::one(id).into())
            }
        });
        Ok(sending_links(body, cx.services))
    }
}
