//! Finds the date style and the time zone that a session of `psql` would have.
//!
//! The driver overrides both at login, after which only a superuser can read those of `postgresql.conf`. A second login
//! omits them, and the server or its pooler announces the values that apply to this user, database and address.

use std::ops::ControlFlow;

use postgres_protocol::{
    authentication::{
        md5_hash,
        sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256},
    },
    escape::escape_literal,
    message::{backend::Message, frontend},
};
use sqlx::{
    ConnectOptions as _, Error, Result,
    postgres::{PgConnectOptions, PgSslMode},
};
use sqlx_core::{
    Url,
    bytes::BytesMut,
    net::{
        self, BufferedSocket, Socket, SocketIntoBox, WithSocket,
        tls::{self, CertificateInput, TlsConfig},
    },
    percent_encoding::percent_decode_str,
};

const SETTINGS: [&str; 2] = ["DateStyle", "TimeZone"];

/// Logs in, and returns the statements that give another session the same settings.
pub(super) async fn statements(options: &PgConnectOptions) -> Result<String> {
    let socket = match kailash_nodes_kit::policy::database::postgres::socket(options) {
        Some(path) => net::connect_uds(path, TlsNegotiation(options)).await?,
        None => net::connect_tcp(options.get_host(), options.get_port(), TlsNegotiation(options)).await?,
    };
    let mut socket = BufferedSocket::new(socket?);
    let mut login = LoginExchange::start(options)?;
    loop {
        // Over TLS, a flush without data waits for the server.
        if !login.outgoing.is_empty() {
            socket.write_buffer_mut().put_slice(&login.outgoing.split());
            socket.flush().await?;
        }
        if login.is_finished {
            break;
        }
        let message = socket.try_read(parse_message).await?;
        login.receive(message)?;
    }
    // The session counts towards the server's limits until the server closes it, which ends this read.
    drop(socket.shutdown().await);
    drop(socket.read_buffered(1).await);
    Ok(login.statements.concat())
}

/// Returns the next message, or else the length that `buffer` needs at least.
fn parse_message(buffer: &mut BytesMut) -> Result<ControlFlow<Message, usize>> {
    Ok(match Message::parse(buffer)? {
        Some(message) => ControlFlow::Break(message),
        None => ControlFlow::Continue(buffer.len() + 1),
    })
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
        let url = credentials(options);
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

/// Encrypts a socket under the same conditions as the driver.
struct TlsNegotiation<'a>(&'a PgConnectOptions);

impl WithSocket for TlsNegotiation<'_> {
    type Output = Result<Box<dyn Socket>>;

    async fn with_socket<S: Socket>(self, socket: S) -> Self::Output {
        negotiate_tls(socket, self.0).await
    }
}

async fn negotiate_tls<S: Socket>(socket: S, options: &PgConnectOptions) -> Result<Box<dyn Socket>> {
    let mode = options.get_ssl_mode();
    if matches!(mode, PgSslMode::Disable | PgSslMode::Allow) {
        return Ok(Box::new(socket));
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    let mut buffered = BufferedSocket::new(socket);
    buffered.write_buffer_mut().put_slice(&request);
    buffered.flush().await?;
    let answer = buffered.read_buffered(1).await?;
    let socket = buffered.into_inner();
    match (answer.first().copied(), mode) {
        (Some(b'S'), _) => {}
        (Some(b'N'), PgSslMode::Prefer) => return Ok(Box::new(socket)),
        _ => return Err(Error::Tls("the server does not offer TLS".into())),
    }
    let url = credentials(options);
    let root = certificate(&url, "sslrootcert");
    let client = certificate(&url, "sslcert");
    let key = certificate(&url, "sslkey");
    let config = TlsConfig {
        accept_invalid_certs: matches!(mode, PgSslMode::Prefer | PgSslMode::Require),
        accept_invalid_hostnames: !matches!(mode, PgSslMode::VerifyFull),
        hostname: options.get_host(),
        root_cert_path: root.as_ref(),
        client_cert_path: client.as_ref(),
        client_key_path: key.as_ref(),
    };
    tls::handshake(socket, config, SocketIntoBox).await
}

/// Returns a URL with the password and the certificates, for which the options have no getters.
fn credentials(options: &PgConnectOptions) -> Url {
    // The driver panics if the user or the host does not fit into a URL.
    options.clone().username("user").socket("socket").to_url_lossy()
}

fn certificate(url: &Url, name: &str) -> Option<CertificateInput> {
    let (_, text) = url.query_pairs().find(|(key, _)| key == name)?;
    Some(match text.strip_prefix("file: ") {
        Some(path) => CertificateInput::File(path.into()),
        None => CertificateInput::Inline(text.as_bytes().to_vec()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_and_certificates_are_those_of_the_driver() {
        let options: PgConnectOptions =
            "postgres://a%2Fb:p%40%25+s@db/shop?sslrootcert=/a%20b.pem".parse().unwrap();
        let options = options.host("::1");
        assert_eq!(LoginExchange::start(&options).unwrap().password, b"p@%+s");
        let root = certificate(&credentials(&options), "sslrootcert");
        assert!(matches!(root, Some(CertificateInput::File(path)) if path.to_str() == Some("/a b.pem")));
    }
}
