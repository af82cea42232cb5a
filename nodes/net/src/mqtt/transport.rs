//! Opens the byte stream to a broker: TCP, then TLS, then the translation to MQTT 3.1.1, then the pings.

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
    pings::PingStream,
    socket::{CoalescingSocket, SocketControl},
    v311::TranslationCodec,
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
        if is_v311 {
            // The translation enforces the limit.
            options.set_unlimited_incoming_packet_size();
        } else {
            options.set_max_packet_size(self.max_message_bytes);
        }
        let transport = self.clone();
        options.set_socket_connector(move |_, _| {
            let transport = transport.clone();
            async move {
                let mut stream = transport.open(Arc::clone(&transport.socket)).await?;
                if is_v311 {
                    stream = transport.translate(stream);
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

    fn translate(&self, stream: Box<dyn BrokerStream>) -> Box<dyn BrokerStream> {
        let codec = TranslationCodec::new(self.max_message_bytes.unwrap_or(MAX_ACK_BYTES) as usize);
        Box::new(SinkWriter::new(StreamReader::new(Framed::new(stream, codec))))
    }
}
