//! An HTTP call for each item, beside a plain loop of reqwest.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use kailash::value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::flow::BenchFlow;

const CALLS: u32 = 100_000;
const IN_FLIGHT: usize = 64;
const RESPONSE: &[u8] =
    b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 7\r\n\r\n{\"a\":1}";

async fn answer(mut socket: TcpStream) -> std::io::Result<()> {
    let mut request = Vec::with_capacity(1024);
    while socket.read_buf(&mut request).await? > 0 {
        if request.ends_with(b"\r\n\r\n") {
            request.clear();
            socket.write_all(RESPONSE).await?;
        }
    }
    Ok(())
}

/// Starts a server on a thread of its own, and returns its URL.
fn start_server() -> Result<String> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let url = format!("http://{}", listener.local_addr()?);
    let executor = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    std::thread::spawn(move || {
        executor.block_on(async {
            let listener = TcpListener::from_std(listener)?;
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(answer(socket));
            }
            anyhow::Ok(())
        })
    });
    Ok(url)
}

async fn plain_loop(url: &str) -> Result<f64> {
    let client = reqwest::Client::builder().no_proxy().build()?;
    let call =
        async |id| client.get(format!("{url}/orders/{id}")).send().await?.error_for_status()?.bytes().await;
    let started = Instant::now();
    stream::iter(0..CALLS).map(&call).buffer_unordered(IN_FLIGHT).map_ok(drop).try_collect::<()>().await?;
    Ok(f64::from(CALLS) / started.elapsed().as_secs_f64())
}

pub(crate) async fn calls() -> Result<()> {
    let url = start_server()?;
    let node = value!({"type": "HTTPRequest", "from": "source", "flow": {"replicas": IN_FLIGHT},
                       "config": {"url": (format!("{url}/orders/{{{{ id }}}}"))}});
    let mut flow = BenchFlow { items: CALLS, make: |id| value!({"id": id}), node, output: "response" };
    let floor = plain_loop(&url).await?;
    println!("a GET for each item, {IN_FLIGHT} in flight\n  {:<10} {floor:>10.0} calls/s", "reqwest");
    for (links, items) in [("reliable", CALLS), ("durable", CALLS / 10)] {
        flow.items = items;
        let (rate, responses) = flow.measure(links).await?;
        ensure!(responses == u64::from(items), "{responses} responses");
        println!("  {links:<10} {rate:>10.0} calls/s, {:.0} % of that", 100.0 * rate / floor);
    }
    Ok(())
}
