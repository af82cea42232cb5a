//! Finds the date style and the time zone that a session of `psql` would have.
//!
//! The driver overrides both at login, after which only a superuser can read those of `postgresql.conf`. A second login
//! omits them, and the server or its pooler announces the values that apply to this user, database and address.

use std::io;

use bytes::BytesMut;
use kailash_nodes_kit::policy::database::postgres::settings_url;
use percent_encoding::percent_decode_str;
use postgres_protocol::{
    authentication::{
        md5_hash,
        sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256},
    },
    escape::escape_literal,
    message::{backend::Message, frontend},
};
use sqlx::{Error, Result, postgres::PgConnectOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::transport::{self, Socket};

const SETTINGS: [&str; 2] = ["DateStyle", "TimeZone"];

/// Logs in, and returns the statements that give another session the same settings.
pub(super) async fn statements(options: &PgConnectOptions) -> Result<String> {
    let mut socket = transport::connect(options).await?;
    let mut login = LoginExchange::start(options)?;
    let mut incoming = BytesMut::new();
    loop {
        socket.write_all_buf(&mut login.outgoing).await?;
        socket.flush().await?;
        if login.is_finished {
            break;
        }
        login.receive(read_message(&mut socket, &mut incoming).await?)?;
    }

    // The session counts towards the server's limits until the server closes it, which ends this read.
    drop(socket.shutdown().await);
    drop(socket.read_u8().await);
    Ok(login.statements.concat())
}

async fn read_message(socket: &mut impl Socket, incoming: &mut BytesMut) -> io::Result<Message> {
    loop {
        if let Some(message) = Message::parse(incoming)? {
            return Ok(message);
        }
        if socket.read_buf(incoming).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// The client's side of a login.
struct LoginExchange {
    user: String,
    password: Vec<u8>,
    scram: Option<ScramSha256>,
    outgoing: BytesMut,
    /// A `SET` for each of [`SETTINGS`] that the server has announced.
    statements: [String; SETTINGS.len()],
    is_finished: bool,
}

impl LoginExchange {
    fn start(options: &PgConnectOptions) -> Result<Self> {
        let user = options.get_username();
        let mut parameters = vec![("user", user), ("client_encoding", "UTF8")];
        parameters.extend(options.get_database().map(|name| ("database", name)));
        parameters.extend(options.get_options().map(|flags| ("options", flags)));
        let mut outgoing = BytesMut::new();
        frontend::startup_message(parameters, &mut outgoing)?;
        let url = settings_url(options);
        let password: Vec<u8> = percent_decode_str(url.password().unwrap_or_default()).collect();
        Ok(Self {
            user: user.to_owned(),
            password,
            scram: None,
            outgoing,
            statements: Default::default(),
            is_finished: false,
        })
    }

    fn receive(&mut self, message: Message) -> Result<()> {
        let refused = || Error::Protocol("the server refused the login that reads its time zone".into());
        let outgoing = &mut self.outgoing;
        match message {
            Message::AuthenticationCleartextPassword => frontend::password_message(&self.password, outgoing)?,
            Message::AuthenticationMd5Password(body) => {
                let hash = md5_hash(self.user.as_bytes(), &self.password, body.salt());
                frontend::password_message(hash.as_bytes(), outgoing)?;
            }
            Message::AuthenticationSasl(_) => {
                let scram =
                    self.scram.insert(ScramSha256::new(&self.password, ChannelBinding::unsupported()));
                frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), outgoing)?;
            }
            Message::AuthenticationSaslContinue(body) => {
                let scram = self.scram.as_mut().ok_or_else(refused)?;
                scram.update(body.data())?;
                frontend::sasl_response(scram.message(), outgoing)?;
            }
            Message::AuthenticationSaslFinal(body) => {
                self.scram.as_mut().ok_or_else(refused)?.finish(body.data())?;
            }
            Message::ParameterStatus(body) => {
                let name = body.name()?;
                if let Some(index) = SETTINGS.iter().position(|setting| setting.eq_ignore_ascii_case(name)) {
                    self.statements[index] = format!("SET {name} = {};", escape_literal(body.value()?));
                }
            }
            Message::ReadyForQuery(_) => {
                frontend::terminate(outgoing);
                self.is_finished = true;
            }
            Message::AuthenticationOk | Message::BackendKeyData(_) | Message::NoticeResponse(_) => {}
            _ => return Err(refused()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_that_of_the_driver() {
        let options: PgConnectOptions = "postgres://a%2Fb:p%40%25+s@db/shop".parse().unwrap();
        let options = options.host("::1");
        assert_eq!(LoginExchange::start(&options).unwrap().password, b"p@%+s");
    }
}
