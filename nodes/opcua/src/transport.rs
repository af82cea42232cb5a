//! Carries the messages of async-opcua over a connection that the node policy has allowed.
//!
//! The transport of async-opcua 0.19 buffers a frame of any size, and ends the connection without a reason when it
//! cannot decode one response. This one fails only that request. It is also the one place where the faults that
//! `frames` and `responses` describe can be avoided, because there the bytes are no longer encrypted.

use std::{
    collections::HashMap,
    io,
    sync::{Arc, Mutex, OnceLock},
};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use kailash_core::{Result, locks::MutexExt};
use kailash_nodes_site::connection::connect_tcp;
use opcua_client::{
    ConnectionSource,
    transport::{
        Connector, OutgoingMessage, RequestRecv, SecureChannelState, Transport, TransportConfiguration,
        TransportPollResult,
    },
};
use opcua_core::{
    RequestMessage, ResponseMessage,
    comms::{
        buffer::SendBuffer,
        sequence_number::SequenceNumberHandle,
        tcp_types::{HelloMessage, MIN_CHUNK_SIZE},
    },
};
use opcua_crypto::{PrivateKey, SecurityPolicy};
use opcua_types::{
    ChannelSecurityToken, DateTime, EndpointDescription, Error as UaError, OpenSecureChannelResponse,
    SimpleBinaryEncodable, StatusCode,
};
use tokio::{
    io::AsyncWriteExt,
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::oneshot,
    time::{Instant, sleep_until},
};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

use crate::{
    config::Server,
    frames::{open_handshake, open_message},
    responses::decode_response,
    wire::{Decoded, Decoder},
};

pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;
pub(crate) const MAX_FRAMES: usize = 2048;
/// The size that the client announces.
const MAX_FRAME_BYTES: usize = 65_535;
const MAX_REASON_CHARS: usize = 200;

/// Why a connection has ended.
#[derive(Clone, Debug)]
pub(crate) struct Closure {
    pub(crate) status: StatusCode,
    /// A phrase that follows the address of the server.
    pub(crate) problem: String,
}

impl Closure {
    fn by_server() -> Self {
        Self { status: StatusCode::BadConnectionClosed, problem: "has closed the connection".to_owned() }
    }

    fn unusable(reason: &str) -> Self {
        let problem = format!("has sent a frame that cannot be used: {reason}");
        Self { status: StatusCode::BadTcpMessageTypeInvalid, problem }
    }

    /// Reads the content of a frame of the kind `ERR`.
    fn announced(content: &[u8]) -> Self {
        let mut content = Decoder::new(content);
        let status = content.status().unwrap_or(StatusCode::BadUnknownResponse);
        let mut problem = format!("has closed the connection with {status}");

        let reason: String =
            content.text().unwrap_or_default().as_ref().chars().take(MAX_REASON_CHARS).collect();
        if !reason.is_empty() {
            problem += &format!(": {}", reason.escape_debug());
        }
        Self { status, problem }
    }
}

/// A connection to the configured address, for one use. The addresses that a server announces are never followed:
/// they often hold a name that only the machine knows.
#[derive(Clone)]
pub(crate) struct OpenConnection {
    stream: Arc<Mutex<Option<TcpStream>>>,
    url: String,
    own_key: Option<Arc<PrivateKey>>,
    /// async-opcua passes on only a status.
    pub(crate) closure: Arc<OnceLock<Closure>>,
}

impl OpenConnection {
    pub(crate) async fn to(server: &Server, own_key: Option<PrivateKey>) -> Result<Self> {
        let stream = connect_tcp(&server.policy, &server.address.host, server.address.port).await?;
        Ok(Self {
            stream: Arc::new(Mutex::new(Some(stream))),
            url: server.address.url.clone(),
            own_key: own_key.map(Arc::new),
            closure: Arc::default(),
        })
    }
}

impl ConnectionSource for OpenConnection {
    type Builder = Self;

    fn get_connector(&self, _: &EndpointDescription) -> Result<Self, UaError> {
        Ok(self.clone())
    }
}

impl Connector for OpenConnection {
    type Transport = FrameTransport;

    async fn connect(
        &self,
        channel: Arc<SecureChannelState>,
        requests: RequestRecv,
        config: TransportConfiguration,
    ) -> Result<FrameTransport, UaError> {
        let stream = self.stream.locked().take();
        let stream =
            stream.ok_or_else(|| UaError::new(StatusCode::BadConnectionClosed, "the connection was used"))?;
        let (reader, writer) = stream.into_split();
        let mut framing = LengthDelimitedCodec::builder();
        framing.little_endian().length_field_offset(4).num_skip(0).max_frame_length(MAX_FRAME_BYTES);

        let is_legacy = channel.secure_channel().read().security_policy().legacy_sequence_numbers();
        let mut transport = FrameTransport {
            connection: self.clone(),
            channel,
            requests,
            frames: framing.new_read(reader),
            writer,
            unsent: SendBuffer::new(config.send_buffer_size, MAX_MESSAGE_BYTES, MAX_FRAMES, is_legacy),
            sequence: SequenceNumberHandle::new(is_legacy),
            pending: HashMap::new(),
            is_closing: false,
        };
        match transport.greet().await {
            Ok(()) => Ok(transport),
            Err(closure) => Err(UaError::new(transport.close(closure), "the greeting has failed")),
        }
    }

    fn default_endpoint(&self) -> EndpointDescription {
        self.url.as_str().into()
    }
}

struct PendingRequest {
    callback: oneshot::Sender<Result<ResponseMessage, UaError>>,
    deadline: Instant,
    /// The response so far.
    body: Vec<u8>,
}

pub(crate) struct FrameTransport {
    connection: OpenConnection,
    channel: Arc<SecureChannelState>,
    requests: RequestRecv,
    frames: FramedRead<OwnedReadHalf, LengthDelimitedCodec>,
    writer: OwnedWriteHalf,
    unsent: SendBuffer,
    sequence: SequenceNumberHandle,
    pending: HashMap<u32, PendingRequest>,
    is_closing: bool,
}

impl Transport for FrameTransport {
    async fn poll(&mut self) -> TransportPollResult {
        if let Some(closure) = self.connection.closure.get() {
            return TransportPollResult::Closed(closure.status);
        }
        match self.step().await {
            Ok(progress) => progress,
            Err(closure) => TransportPollResult::Closed(self.close(closure)),
        }
    }

    fn connected_url(&self) -> &str {
        &self.connection.url
    }
}

impl FrameTransport {
    /// Agrees on the sizes of frames and messages.
    async fn greet(&mut self) -> Result<(), Closure> {
        let frame_bytes = self.unsent.send_buffer_size;
        let hello = HelloMessage::new(
            &self.connection.url,
            frame_bytes,
            MAX_FRAME_BYTES,
            MAX_MESSAGE_BYTES,
            MAX_FRAMES,
        );
        self.writer.write_all(&hello.encode_to_vec()).await.map_err(|_| Closure::by_server())?;

        let frame = checked_frame(self.frames.next().await)?;
        let sizes =
            frame.strip_prefix(b"ACKF").ok_or_else(|| Closure::unusable("it is no acknowledgement"))?;
        let sizes: Vec<_> =
            sizes.as_chunks().0.iter().map(|size| u32::from_le_bytes(*size) as usize).collect();
        match sizes[..] {
            [_, _, frame_bytes, _, message_bytes, frame_count, ..] if frame_bytes >= MIN_CHUNK_SIZE => {
                self.unsent.revise(frame_bytes, message_bytes, frame_count);
                Ok(())
            }
            _ => Err(Closure::unusable("it allows no frames of 8 KiB")),
        }
    }

    /// Sends or receives a little. It can be cancelled without a loss.
    async fn step(&mut self) -> Result<TransportPollResult, Closure> {
        if self.unsent.should_encode_chunks() {
            let secured = self.unsent.encode_next_chunk(&self.channel.secure_channel().read());
            secured.map_err(|status| Closure {
                status,
                problem: format!("cannot get a secured frame: {status}"),
            })?;
        }
        let is_sending = self.unsent.can_read();
        if self.is_closing && !is_sending {
            return Err(Closure { status: StatusCode::Good, problem: "has lost its session".to_owned() });
        }

        let deadline = self.pending.values().map(|request| request.deadline).min();
        tokio::select! {
            sent = self.unsent.read_into_async(&mut self.writer), if is_sending => {
                sent.map_err(|_| Closure::by_server())?;
                Ok(TransportPollResult::OutgoingMessageSent)
            }
            request = self.requests.recv(), if !is_sending => {
                match request {
                    Some(request) => self.enqueue(request),
                    None => self.is_closing = true,
                }
                Ok(TransportPollResult::OutgoingMessage)
            }
            frame = self.frames.next() => {
                self.receive(checked_frame(frame)?).map_err(Closure::unusable)?;
                Ok(TransportPollResult::IncomingMessage)
            }
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                let now = Instant::now();
                for (_, late) in self.pending.extract_if(|_, request| request.deadline <= now) {
                    drop(late.callback.send(Err(UaError::new(StatusCode::BadTimeout, "no answer"))));
                }
                Ok(TransportPollResult::RecoverableError(StatusCode::BadTimeout))
            }
        }
    }

    fn enqueue(&mut self, OutgoingMessage { request, callback, deadline, .. }: OutgoingMessage) {
        self.is_closing |= matches!(request, RequestMessage::CloseSecureChannel(_));
        let id = self.unsent.next_request_id();
        let written = self.unsent.write(id, request, &self.channel.secure_channel().read());

        let Some(callback) = callback else { return };
        match written {
            Ok(_) => {
                self.pending
                    .insert(id, PendingRequest { callback, deadline: deadline.into(), body: Vec::new() });
            }
            // async-opcua has another status for too many frames, which would suggest that the request has left.
            Err(error) => drop(callback.send(Err(UaError::new(StatusCode::BadRequestTooLarge, error)))),
        }
    }

    fn receive(&mut self, frame: Bytes) -> Decoded<()> {
        let kind: [u8; 4] = Decoder::new(&frame).fixed()?;
        let content = match &kind {
            b"OPNF" => open_handshake(
                &frame,
                &self.channel.secure_channel().read(),
                self.connection.own_key.as_deref(),
            )?,
            b"MSGC" | b"MSGF" | b"MSGA" => open_message(frame, &self.channel.secure_channel().read())?,
            _ => return Err("it is of an unknown kind"),
        };
        let mut content = Decoder::new(&content);
        self.sequence
            .validate_and_increment(content.u32()?)
            .map_err(|_| "its sequence number is out of order")?;

        // A request that has timed out or failed takes no more frames.
        let id = content.u32()?;
        let Some(mut request) = self.pending.remove(&id) else { return Ok(()) };
        request.body.extend_from_slice(content.rest);
        let response = match &kind {
            b"MSGA" => Err(UaError::new(content.status()?, "the server has aborted its response")),
            _ if request.body.len() > MAX_MESSAGE_BYTES => {
                Err(UaError::new(StatusCode::BadResponseTooLarge, "the response exceeds 16 MiB"))
            }
            b"MSGC" => {
                self.pending.insert(id, request);
                return Ok(());
            }
            _ => decode_response(&request.body, &self.channel.secure_channel().read().context().context())
                .map_err(|reason| UaError::new(StatusCode::BadDecodingError, UnusableResponse(reason))),
        };

        if let Ok(ResponseMessage::OpenSecureChannel(opened)) = &response {
            self.adopt_keys(opened)?;
        }
        drop(request.callback.send(response));
        Ok(())
    }

    fn adopt_keys(&self, opened: &OpenSecureChannelResponse) -> Decoded<()> {
        let mut channel = self.channel.secure_channel().write();
        if ![0, opened.security_token.channel_id].contains(&channel.secure_channel_id()) {
            return Err("it belongs to another channel");
        }

        // The keys are renewed by the local clock, because that of a machine is often wrong.
        let token = ChannelSecurityToken { created_at: DateTime::now(), ..opened.security_token };
        // async-opcua multiplies the lifetime by three, which must not overflow.
        let revised_lifetime = token.revised_lifetime.min(u32::MAX / 3);
        channel.set_security_token(ChannelSecurityToken { revised_lifetime, ..token });

        if channel.security_policy() != SecurityPolicy::None {
            let nonce = &opened.server_nonce;
            channel
                .validate_secure_channel_nonce_length(nonce)
                .map_err(|_| "its nonce has a wrong length")?;
            channel.set_remote_nonce(nonce.as_ref());
            channel.derive_keys();
        }
        Ok(())
    }

    /// Fails all requests with `BadConnectionClosed`. The status of the closure could pass for a refusal of each.
    fn close(&mut self, closure: Closure) -> StatusCode {
        let status = self.connection.closure.get_or_init(|| closure).status;
        self.requests.close();
        while self.requests.try_recv().is_ok() {}
        self.pending.clear();
        status
    }
}

/// The source of an error for a response that has arrived, but cannot be decoded.
#[derive(Debug)]
pub(crate) struct UnusableResponse(&'static str);

impl std::fmt::Display for UnusableResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "has sent a response that cannot be decoded: {}", self.0)
    }
}

impl std::error::Error for UnusableResponse {}

/// Returns the frame, unless it ends the connection.
fn checked_frame(frame: Option<io::Result<BytesMut>>) -> Result<Bytes, Closure> {
    match frame {
        Some(Ok(frame)) if frame.starts_with(b"ERR") => {
            Err(Closure::announced(frame.get(8..).unwrap_or_default()))
        }
        Some(Ok(frame)) => Ok(frame.freeze()),
        Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            Err(Closure::unusable("it exceeds 64 KiB, or belongs to another protocol"))
        }
        Some(Err(_)) | None => Err(Closure::by_server()),
    }
}
