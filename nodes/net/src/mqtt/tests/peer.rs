//! A scripted MQTT peer, for behaviour that a real broker does not show on demand.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

/// No session present, success, no properties (MQTT 5.0, 3.2).
pub(super) const CONNACK: &[u8] = &[0x20, 3, 0, 0, 0];

/// Starts a peer that accepts `connections` in order, and returns its address. On each connection it replies to every
/// read with the next scripted response, then disconnects. The last connection stays open.
pub(super) async fn scripted_peer(connections: Vec<Vec<&'static [u8]>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("mqtt://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let last = connections.len() - 1;
        for (index, responses) in connections.into_iter().enumerate() {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut bytes = [0_u8; 4096];
            for response in responses {
                assert!(stream.read(&mut bytes).await.unwrap() > 0);
                stream.write_all(response).await.unwrap();
            }
            while index == last && stream.read(&mut bytes).await.is_ok_and(|count| count > 0) {}
        }
    });
    address
}
