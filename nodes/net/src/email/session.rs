//! Exchanges the commands and replies of SMTP (RFC 5321) over a stream.

use std::{fmt, io, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    time::timeout,
};

/// The waits for a reply, and for the one that accepts a message (RFC 5321, 4.5.3.2).
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(300);
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(600);

const MAX_REPLY_BYTES: u64 = 64 << 10;
/// How much of a reply a message quotes.
const MAX_QUOTED_CHARS: usize = 300;
/// The size of the writes of a message. Each has its own timeout, so that a slow line is no fault.
const BLOCK_BYTES: usize = 16 << 10;

pub(super) trait SmtpStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> SmtpStream for S {}

/// The answer of a server to a command.
#[derive(Debug)]
pub(super) struct SmtpReply {
    pub(super) code: u16,
    /// The text of each line, without the code.
    pub(super) lines: Vec<String>,
}

impl SmtpReply {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.code)
    }

    pub(super) fn is_permanent_refusal(&self) -> bool {
        self.code >= 500
    }
}

impl fmt::Display for SmtpReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:.MAX_QUOTED_CHARS$}", self.code, self.lines.join(" "))
    }
}

/// A dialogue with a server. What it has read ahead is dropped with it, so nothing from before STARTTLS counts after it.
pub(super) struct SmtpSession<'s> {
    stream: BufReader<&'s mut dyn SmtpStream>,
    /// The words of each line of the reply to EHLO, in upper case.
    extensions: Vec<Vec<String>>,
}

impl<'s> SmtpSession<'s> {
    pub(super) fn new(stream: &'s mut dyn SmtpStream) -> Self {
        Self { stream: BufReader::new(stream), extensions: Vec::new() }
    }

    /// Introduces the client, with HELO if the server does not know EHLO (RFC 5321, 3.2).
    pub(super) async fn hello(&mut self, client: &str) -> io::Result<SmtpReply> {
        let reply = self.command(&format!("EHLO {client}")).await?;
        if reply.is_permanent_refusal() {
            // A server that has turned the client away may also close the connection. Its refusal then says more.
            return Ok(self.command(&format!("HELO {client}")).await.unwrap_or(reply));
        }

        // Old servers write `AUTH=LOGIN`.
        for line in reply.lines.iter().skip(1) {
            self.extensions.push(line.split([' ', '=']).map(str::to_ascii_uppercase).collect());
        }
        Ok(reply)
    }

    pub(super) fn offers(&self, extension: &str) -> bool {
        self.extensions.iter().any(|words| words[0] == extension)
    }

    /// Returns the mechanisms of authentication that the server offers.
    pub(super) fn mechanisms(&self) -> Vec<String> {
        let lines = self.extensions.iter().filter(|words| words[0] == "AUTH");
        lines.flat_map(|words| words[1..].to_vec()).collect()
    }

    /// Sends `line`, which has no line break, and returns the reply.
    pub(super) async fn command(&mut self, line: &str) -> io::Result<SmtpReply> {
        self.write(format!("{line}\r\n").as_bytes()).await?;
        self.reply_within(REPLY_TIMEOUT).await
    }

    /// Sends a message after DATA, and returns the reply.
    pub(super) async fn message(&mut self, content: &[u8]) -> io::Result<SmtpReply> {
        // A line with only a dot would end the message (RFC 5321, 4.5.2). Some servers also end a line at a bare CR or LF.
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        for line in content.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')) {
            if line.starts_with(b".") {
                block.push(b'.');
            }
            block.extend_from_slice(line);
            if block.len() >= BLOCK_BYTES {
                self.write(&block).await?;
                block.clear();
            }
        }

        if !content.ends_with(b"\r\n") {
            block.extend_from_slice(b"\r\n");
        }
        block.extend_from_slice(b".\r\n");
        self.write(&block).await?;
        self.reply_within(ACCEPT_TIMEOUT).await
    }

    pub(super) async fn reply_within(&mut self, limit: Duration) -> io::Result<SmtpReply> {
        timeout(limit, self.read_reply()).await.map_err(|_| no_answer(limit))?
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let write = async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await
        };
        timeout(REPLY_TIMEOUT, write).await.map_err(|_| no_answer(REPLY_TIMEOUT))?
    }

    async fn read_reply(&mut self) -> io::Result<SmtpReply> {
        let mut stream = (&mut self.stream).take(MAX_REPLY_BYTES);
        let mut lines = Vec::new();
        loop {
            let mut bytes = Vec::new();
            stream.read_until(b'\n', &mut bytes).await?;
            if stream.limit() == 0 {
                return Err(io::Error::other(format!("its reply is longer than {MAX_REPLY_BYTES} bytes")));
            }
            if bytes.is_empty() {
                return Err(io::Error::other("it has closed the connection"));
            }

            // Only the code has a meaning, so a text in another character set does no harm.
            let line = String::from_utf8_lossy(bytes.trim_ascii_end()).replace(char::is_control, " ");
            let Some((code, rest)) = split_code(&line) else {
                return Err(io::Error::other(format!("its reply is not SMTP: {line:.MAX_QUOTED_CHARS$}")));
            };

            lines.push(rest.strip_prefix('-').unwrap_or(rest).trim().to_owned());
            if !rest.starts_with('-') {
                return Ok(SmtpReply { code, lines });
            }
        }
    }
}

fn split_code(line: &str) -> Option<(u16, &str)> {
    let (digits, rest) = line.split_at_checked(3)?;
    let code = digits.parse().ok().filter(|code| (200..600).contains(code))?;
    Some((code, rest))
}

fn no_answer(limit: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {} s", limit.as_secs()))
}
