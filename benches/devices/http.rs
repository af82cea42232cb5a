//! A minimal HTTP/1.1 client. It shares the cores with the servers, so it does as little as it can.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use serde_json::Value as Json;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

pub(crate) struct HttpConnection(BufReader<TcpStream>);

impl HttpConnection {
    pub(crate) async fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends a request such as `GET /hub`, and returns the body of its successful response. Each of `headers` ends
    /// with CRLF.
    pub(crate) async fn send(&mut self, request: &str, headers: &str, body: &[u8]) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(256 + body.len());
        write!(
            bytes,
            "{request} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n{headers}\r\n",
            body.len()
        )?;
        bytes.extend_from_slice(body);
        self.0.write_all(&bytes).await?;

        let mut head = String::with_capacity(512);
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut head).await? > 0, "{request}: the connection was closed");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.with_context(|| format!("{request}: no length in {head}"))?.parse()?];
        self.0.read_exact(&mut body).await?;
        ensure!(head.starts_with("HTTP/1.1 2"), "{request}: {head}{}", String::from_utf8_lossy(&body));
        Ok(body)
    }

    pub(crate) async fn get(&mut self, path: &str) -> Result<Json> {
        Ok(serde_json::from_slice(&self.send(&format!("GET {path}"), "", b"").await?)?)
    }

    pub(crate) async fn post(&mut self, path: &str, body: &Json) -> Result<Json> {
        let request = format!("POST {path}");
        let body = serde_json::to_vec(body)?;
        Ok(serde_json::from_slice(&self.send(&request, "content-type: application/json\r\n", &body).await?)?)
    }
}
