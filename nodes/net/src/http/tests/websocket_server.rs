//! A WebSocket test server that runs a handler for each connection.

use std::{
    future::Future,
    sync::{Arc, Mutex},
};

use tokio::net::TcpStream;
use tokio_tungstenite::{
    WebSocketStream, accept_hdr_async,
    tungstenite::{
        handshake::server::{Request, Response},
        http::HeaderMap,
    },
};

use super::raw_server::serve;

/// The server side of a connection.
pub(super) type ServerSocket = WebSocketStream<TcpStream>;

/// Starts a server that runs `handler` for each connection. Returns its URL and the headers of the handshakes.
pub(super) async fn start_ws_server<F, Fut>(handler: F) -> (String, Arc<Mutex<Vec<HeaderMap>>>)
where
    F: Fn(ServerSocket) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ()> + Send + 'static,
{
    let seen: Arc<Mutex<Vec<HeaderMap>>> = Arc::default();
    let handler = Arc::new(handler);
    let recorded = Arc::clone(&seen);
    let address = serve(move |stream| {
        let handler = Arc::clone(&handler);
        let recorded = Arc::clone(&recorded);
        async move {
            #[expect(clippy::result_large_err, reason = "the library defines the signature of the callback")]
            let on_handshake = |request: &Request, mut response: Response| {
                let name = "sec-websocket-protocol";
                if let Some(offered) = request.headers().get(name).and_then(|offered| offered.to_str().ok()) {
                    let last = offered.rsplit(", ").next().unwrap();
                    response.headers_mut().insert(name, last.parse().unwrap());
                }
                recorded.lock().unwrap().push(request.headers().clone());
                Ok(response)
            };
            let socket = accept_hdr_async(stream, on_handshake).await.unwrap();
            handler(socket).await;
        }
    });
    (format!("ws://{}/socket", address.await), seen)
}
