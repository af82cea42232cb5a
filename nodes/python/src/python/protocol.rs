//! The wire protocol between the pool and a worker: a fixed-size header, then variable-length parts.
//!
//! All numbers are little endian. A request is `id: u64, mode: u8, code: u32, inputs: u64`, followed by that many bytes
//! of code and inputs. A reply is `id: u64, failed: u8, state: u8, printed: u32, body: u64`, followed by that many
//! bytes of printed text and body. The body is the value or a [`HarnessFailure`].
//!
//! A request may have the inputs of several calls, with a zero byte between them. The worker makes the first call, and
//! further ones for two milliseconds. Each has its own reply, whose state tells whether another follows.

use std::io;

use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The mode of the first request, which initializes the worker.
pub(super) const INIT: u8 = 255;
/// The mode of the requests of a `Python` node.
pub(super) const NODE: u8 = 254;

/// Separates the inputs of the calls of one request. JSON never contains it.
pub(super) const SEPARATOR: u8 = 0;

const UNEXPECTED_DATA: &str = "it sent unexpected data to the pool";
const REQUEST_HEADER_BYTES: usize = 21;
const REPLY_HEADER_BYTES: usize = 22;
/// A request up to this size is sent in a single write.
const MAX_SINGLE_WRITE_BYTES: usize = 64 << 10;
/// The maximum size of a failure description.
const MAX_FAILURE_BYTES: u64 = 1 << 20;
/// The maximum allocation for a part before its data arrives.
const MAX_PREALLOC_BYTES: u64 = 1 << 20;
/// The space allowed for the line that reports truncated output.
const TRUNCATION_NOTICE_BYTES: u64 = 128;

/// A request to a worker.
#[derive(Clone, Copy)]
pub(super) struct WorkerRequest<'a> {
    pub(super) id: u64,
    pub(super) mode: u8,
    pub(super) code: &'a str,
    pub(super) inputs: &'a [u8],
}

/// The response of a worker.
pub(super) struct WorkerResponse {
    /// The body: the value, or the description of the failure.
    pub(super) body: Result<Vec<u8>, HarnessFailure>,
    pub(super) printed: String,
    pub(super) state: WorkerState,
}

/// The state of a worker after a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkerState {
    /// Unchanged.
    Clean,
    /// Threads started by user code are still running.
    Threads,
    /// Half or more of its memory may be in use.
    Large,
    /// It continues with the next call of the request.
    Continues,
}

impl TryFrom<u8> for WorkerState {
    type Error = ReceiveError;

    fn try_from(code: u8) -> Result<Self, ReceiveError> {
        match code {
            0 => Ok(Self::Clean),
            1 => Ok(Self::Threads),
            2 => Ok(Self::Large),
            3 => Ok(Self::Continues),
            _ => Err(ReceiveError::Malformed(UNEXPECTED_DATA)),
        }
    }
}

/// The maximum sizes of the parts of a response, in bytes.
#[derive(Clone, Copy)]
pub(super) struct ResponseLimits {
    pub(super) reply: usize,
    pub(super) printed: usize,
}

/// A failure reported by the Python harness.
#[derive(Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum HarnessFailure {
    Syntax { message: String, line: Option<u32> },
    Raised { exception: String, message: String, line: Option<u32>, traceback: String },
    NotJson { message: String },
    Unavailable { missing: String },
    NoResult,
    Memory,
}

/// The reason why no response was received.
#[derive(Debug)]
pub(super) enum ReceiveError {
    /// The worker closed the pipe.
    Closed,
    /// The value exceeds the size limit.
    TooLong,
    /// The data is not a valid response to this request.
    Malformed(&'static str),
    /// The pipe failed.
    Io(io::Error),
}

impl From<io::Error> for ReceiveError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Io(error),
        }
    }
}

/// Writes a whole request.
pub(super) async fn send(pipe: &mut (impl AsyncWrite + Unpin), request: WorkerRequest<'_>) -> io::Result<()> {
    let code = u32::try_from(request.code.len())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "the python code is longer than 4 GiB"))?;
    let small = request.inputs.len() + request.code.len() <= MAX_SINGLE_WRITE_BYTES;
    let inline = if small { request.inputs.len() } else { 0 };
    let mut frame = Vec::with_capacity(REQUEST_HEADER_BYTES + request.code.len() + inline);
    frame.extend_from_slice(&request.id.to_le_bytes());
    frame.push(request.mode);
    frame.extend_from_slice(&code.to_le_bytes());
    frame.extend_from_slice(&(request.inputs.len() as u64).to_le_bytes());
    frame.extend_from_slice(request.code.as_bytes());
    if small {
        frame.extend_from_slice(request.inputs);
        return pipe.write_all(&frame).await;
    }
    pipe.write_all(&frame).await?;
    pipe.write_all(request.inputs).await
}

/// Reads the complete response to the request `id`. Parts that exceed the limits are not allocated.
pub(super) async fn receive(
    pipe: &mut (impl AsyncRead + Unpin),
    id: u64,
    limits: ResponseLimits,
) -> Result<WorkerResponse, ReceiveError> {
    let mut header = [0; REPLY_HEADER_BYTES];
    pipe.read_exact(&mut header).await?;
    let mut header = header.as_slice();
    let response_id = header.read_u64_le().await?;
    let failed = header.read_u8().await?;
    let state = header.read_u8().await?;
    let printed = u64::from(header.read_u32_le().await?);
    let body = header.read_u64_le().await?;
    if response_id != id || failed > 1 {
        return Err(ReceiveError::Malformed(UNEXPECTED_DATA));
    }
    let state = state.try_into()?;
    if printed > limits.printed as u64 + TRUNCATION_NOTICE_BYTES || (failed == 1 && body > MAX_FAILURE_BYTES)
    {
        return Err(ReceiveError::Malformed("its response exceeds the size limit"));
    }
    if failed == 0 && body > limits.reply as u64 {
        return Err(ReceiveError::TooLong);
    }
    let printed = String::from_utf8_lossy(&read_part(pipe, printed).await?).into_owned();
    let body = read_part(pipe, body).await?;
    let body = match failed {
        0 => Ok(body),
        _ => Err(serde_json::from_slice(&body)
            .map_err(|_| ReceiveError::Malformed("its failure description is malformed"))?),
    };
    Ok(WorkerResponse { body, printed, state })
}

/// Returns the `first` response to the request `id`, and those that follow it. The request has had `calls` calls, whose
/// values share one limit.
pub(super) async fn receive_rest(
    pipe: &mut (impl AsyncRead + Unpin),
    id: u64,
    mut limits: ResponseLimits,
    first: WorkerResponse,
    calls: usize,
) -> Result<Vec<WorkerResponse>, ReceiveError> {
    let mut responses = vec![first];
    while let Some(WorkerResponse { state: WorkerState::Continues, body, .. }) = responses.last() {
        if responses.len() == calls {
            return Err(ReceiveError::Malformed(UNEXPECTED_DATA));
        }
        limits.reply = limits.reply.saturating_sub(body.as_ref().map_or(0, Vec::len));
        responses.push(receive(pipe, id, limits).await?);
    }
    Ok(responses)
}

/// Reads one part, allocating as it arrives.
async fn read_part(pipe: &mut (impl AsyncRead + Unpin), length: u64) -> Result<Vec<u8>, ReceiveError> {
    let mut part = Vec::with_capacity(length.min(MAX_PREALLOC_BYTES) as usize);
    let read = pipe.take(length).read_to_end(&mut part).await?;
    if (read as u64) < length { Err(ReceiveError::Closed) } else { Ok(part) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ResponseLimits = ResponseLimits { reply: 100, printed: 10 };

    fn response_frame(id: u64, failed: u8, printed: &[u8], body_length: u64, body: &[u8]) -> Vec<u8> {
        let mut frame = id.to_le_bytes().to_vec();
        frame.extend([failed, 0]);
        frame.extend((printed.len() as u32).to_le_bytes());
        frame.extend(body_length.to_le_bytes());
        frame.extend(printed);
        frame.extend(body);
        frame
    }

    async fn read(frame: &[u8]) -> Result<WorkerResponse, ReceiveError> {
        receive(&mut &frame[..], 7, LIMITS).await
    }

    #[tokio::test]
    async fn response_has_its_value_and_printed_text() {
        let response = read(&response_frame(7, 0, b"hi", 2, b"42")).await.unwrap();
        assert_eq!(
            (response.body.unwrap(), response.printed.as_str(), response.state),
            (b"42".to_vec(), "hi", WorkerState::Clean)
        );
    }

    #[tokio::test]
    async fn response_to_another_request_is_rejected() {
        assert!(matches!(read(&response_frame(8, 0, b"", 2, b"42")).await, Err(ReceiveError::Malformed(_))));
    }

    #[tokio::test]
    async fn oversized_value_is_rejected_before_it_is_read() {
        assert!(matches!(read(&response_frame(7, 0, b"", u64::MAX, b"")).await, Err(ReceiveError::TooLong)));
    }

    #[tokio::test]
    async fn truncated_response_is_a_closed_pipe() {
        assert!(matches!(read(&response_frame(7, 0, b"", 5, b"42")).await, Err(ReceiveError::Closed)));
        assert!(matches!(read(&[1, 2, 3]).await, Err(ReceiveError::Closed)));
    }

    #[tokio::test]
    async fn more_responses_than_calls_are_rejected() {
        let mut frame = response_frame(7, 0, b"", 2, b"42");
        frame[9] = 3;
        let first = read(&frame).await.unwrap();

        let responses = receive_rest(&mut &frame.repeat(5)[..], 7, LIMITS, first, 3).await;

        assert!(matches!(responses, Err(ReceiveError::Malformed(_))));
    }

    #[tokio::test]
    async fn failure_is_decoded_by_kind() {
        let body = br#"{"kind":"no_result"}"#;
        let response = read(&response_frame(7, 1, b"", body.len() as u64, body)).await.unwrap();
        assert!(matches!(response.body, Err(HarnessFailure::NoResult)));
        let frame = [&7u64.to_le_bytes()[..], &[1, 0], &[0; 4], &3u64.to_le_bytes(), b"huh"].concat();
        assert!(matches!(read(&frame).await, Err(ReceiveError::Malformed(_))));
    }
}
