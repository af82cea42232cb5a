//! TCP connections for both clients, with Nagle's algorithm disabled.

use tokio::net::TcpStream;

use crate::BenchResult;

pub(crate) async fn connect(host: &str) -> BenchResult<TcpStream> {
    let stream = TcpStream::connect(host).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
