//! Opens the byte stream to a broker: TCP, then TLS, then the size limit and the version, then the pings.

use std::{io, sync::Arc};

use kailash_nodes_kit::policy::NodePolicy;
use rumqttc::{
    MqttOptions, NetworkOptions, default_socket_connect,
    tokio_rustls::{TlsConnector, rustls::pki_types::ServerName},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::{
    codec::Framed,
    io::{SinkWriter, StreamReader},
};

use super::{
    address::BrokerAddress,
    codec::PacketCodec,
    pings::PingStream,
    socket::{CoalescingSocket, SocketControl},
};

/// The size limit of the packets that a publisher receives, which are only acknowledgements.
const MAX_ACK_BYTES: u32 = 10 << 10;

pub(super) trait BrokerStream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> BrokerStream for S {}

/// The way to a broker.
#[derive(Clone)]
pub(super) struct BrokerTransport {
    pub(super) address: BrokerAddress,
    pub(super) policy: NodePolicy,
    pub(super) tls: Option<TlsConnector>,
    pub(super) socket: Arc<SocketControl>,
    /// The size limit of a received message; `None` for a publisher.
    pub(super) max_message_bytes: Option<u32>,
}

impl BrokerTransport {
    /// Makes the next connection attempts of `options` use this transport.
    pub(super) fn install(&self, options: &mut MqttOptions, is_v311: bool) {
        let has_codec = is_v311 || self.max_message_bytes.is_some();
        if has_codec {
            // The codec enforces the limit.
            options.set_unlimited_incoming_packet_size();
        } else {
            options.set_max_packet_size(None);
        }

        let transport = self.clone();
        options.set_socket_connector(move |_, _| {
            let transport = transport.clone();
            async move {
                let mut stream = transport.open(Arc::clone(&transport.socket)).await?;
                if has_codec {
                    stream = transport.with_codec(stream, is_v311);
                }
                Ok(PingStream::new(stream, transport.socket))
            }
        });
    }

    /// Connects to an address that the policy allows.
    pub(super) async fn open(&self, control: Arc<SocketControl>) -> io::Result<Box<dyn BrokerStream>> {
        let BrokerAddress { host, port, .. } = &self.address;
        let endpoint = format!("{host}:{port}");
        let stream = if self.policy.settings().is_some() {
            self.policy.connect(&endpoint, 0).await.map_err(io::Error::other)??
        } else {
            default_socket_connect(endpoint, NetworkOptions::new()).await?
        };
        let socket = CoalescingSocket::new(stream, control)?;
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
        Ok(Box::new(tls.connect(name, socket).await?))
    }

    fn with_codec(&self, stream: Box<dyn BrokerStream>, is_v311: bool) -> Box<dyn BrokerStream> {
        let codec = PacketCodec::new(self.max_message_bytes.unwrap_or(MAX_ACK_BYTES) as usize, is_v311);
        Box::new(SinkWriter::new(StreamReader::new(Framed::new(stream, codec))))
    }
}
