//! Hands async-opcua a connection that the node policy has allowed.

use std::{
    future::ready,
    sync::{Arc, Mutex},
};

use kailash_core::{Result, locks::MutexExt};
use kailash_nodes_site::connection::connect_tcp;
use opcua_client::{
    ConnectionSource,
    transport::{
        Connector, RequestRecv, SecureChannelState, StreamConnection, StreamConnector, StreamTransport,
        TransportConfiguration,
    },
};
use opcua_core::comms::tcp_codec::TcpCodec;
use opcua_types::{EndpointDescription, Error as UaError, StatusCode};
use tokio::net::{TcpStream, tcp::OwnedWriteHalf};
use tokio_util::codec::FramedRead;

use crate::{
    config::Server,
    frame_check::{CheckedReader, checked},
};

/// A connection to the configured address, for one use. The addresses that a server announces are never followed:
/// they often hold a name that only the machine knows.
#[derive(Clone)]
pub(crate) struct OpenConnection {
    stream: Arc<Mutex<Option<TcpStream>>>,
    url: String,
}

impl OpenConnection {
    pub(crate) async fn to(server: &Server) -> Result<Self> {
        let stream = connect_tcp(&server.policy, &server.address.host, server.address.port).await?;
        Ok(Self { stream: Arc::new(Mutex::new(Some(stream))), url: server.address.url.clone() })
    }
}

impl ConnectionSource for OpenConnection {
    type Builder = Self;

    fn get_connector(&self, _: &EndpointDescription) -> Result<Self, UaError> {
        Ok(self.clone())
    }
}

impl Connector for OpenConnection {
    type Transport = StreamTransport<CheckedReader, OwnedWriteHalf>;

    async fn connect(
        &self,
        channel: Arc<SecureChannelState>,
        requests: RequestRecv,
        config: TransportConfiguration,
    ) -> Result<Self::Transport, UaError> {
        let take_stream =
            |url, options| {
                let halves = self.stream.locked().take().map(TcpStream::into_split);
                let connection = halves.map(|(reader, writer)| {
                    StreamConnection::new(
                        FramedRead::new(checked(reader, Arc::clone(&channel)), TcpCodec::new(options)),
                        writer,
                        url,
                    )
                });
                ready(connection.ok_or_else(|| {
                    UaError::new(StatusCode::BadConnectionClosed, "the connection was closed")
                }))
            };
        StreamConnector::new(take_stream, self.url.clone())
            .connect(Arc::clone(&channel), requests, config)
            .await
    }

    fn default_endpoint(&self) -> EndpointDescription {
        self.url.as_str().into()
    }
}
