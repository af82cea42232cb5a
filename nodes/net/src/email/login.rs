//! The mechanisms with which a client logs in to an SMTP server (RFC 4954).

use std::io;

use base64::{Engine, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit, Mac};
use kailash_core::secrets::MASK;
use md5::Md5;

use super::session::{SmtpReply, SmtpSession};

/// The code of a reply that asks for the next answer.
const CHALLENGE: u16 = 334;

#[derive(Clone, Copy)]
pub(super) enum LoginMechanism {
    Plain,
    Login,
    CramMd5,
}

impl LoginMechanism {
    /// CRAM-MD5 comes last, because a server may offer it although it has only a hash of the password.
    pub(super) fn choose(offered: &[String]) -> Option<Self> {
        let known = [("PLAIN", Self::Plain), ("LOGIN", Self::Login), ("CRAM-MD5", Self::CramMd5)];
        let (_, mechanism) = known.into_iter().find(|(name, _)| offered.iter().any(|other| other == name))?;
        Some(mechanism)
    }

    /// Returns the last reply of the server.
    pub(super) async fn log_in(
        self,
        session: &mut SmtpSession<'_>,
        username: &str,
        password: &str,
    ) -> io::Result<SmtpReply> {
        match self {
            Self::Plain => {
                let credentials = format!("\0{username}\0{password}");
                let reply = send_secret(session, "AUTH PLAIN ", &credentials).await?;
                // Some servers ignore an answer in the command itself.
                answer(session, reply, &credentials).await
            }
            Self::Login => {
                let reply = session.command("AUTH LOGIN").await?;
                let reply = answer(session, reply, username).await?;
                answer(session, reply, password).await
            }
            Self::CramMd5 => {
                let reply = session.command("AUTH CRAM-MD5").await?;
                if reply.code != CHALLENGE {
                    return Ok(reply);
                }

                let challenge = BASE64_STANDARD.decode(reply.lines.concat());
                let challenge = challenge.map_err(|_| io::Error::other("its challenge is not Base64"))?;
                let mut digest =
                    Hmac::<Md5>::new_from_slice(password.as_bytes()).map_err(io::Error::other)?;
                digest.update(&challenge);
                let digest = hex::encode(digest.finalize().into_bytes());
                send_secret(session, "", &format!("{username} {digest}")).await
            }
        }
    }
}

/// Sends `secret` if `reply` asks for more, and otherwise returns `reply`.
async fn answer(session: &mut SmtpSession<'_>, reply: SmtpReply, secret: &str) -> io::Result<SmtpReply> {
    if reply.code != CHALLENGE {
        return Ok(reply);
    }
    send_secret(session, "", secret).await
}

async fn send_secret(session: &mut SmtpSession<'_>, command: &str, secret: &str) -> io::Result<SmtpReply> {
    let encoded = BASE64_STANDARD.encode(secret);
    let mut reply = session.command(&format!("{command}{encoded}")).await?;

    // A server may quote a command that it does not understand.
    for line in &mut reply.lines {
        *line = line.replace(&encoded, MASK);
    }
    Ok(reply)
}
