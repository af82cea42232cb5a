//! The floor of the HTTP bench: `bench-echo PORT` parses the JSON of each POST to `/`, and returns it.

use anyhow::{Context, Result};
use axum::{Json, Router, routing::post, serve::ListenerExt};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<()> {
    let port = std::env::args().nth(1).context("usage: bench-echo PORT")?;
    let router = Router::new().route("/", post(async |body: Json<serde_json::Value>| body));
    let listener = TcpListener::bind(format!("127.0.0.1:{port}")).await?;
    Ok(axum::serve(listener.tap_io(|stream| drop(stream.set_nodelay(true))), router).await?)
}
