//! Sorts the statuses with which a whole request fails, and puts them into words.

use std::error::Error as _;

use opcua_types::{Error as UaError, StatusCode};

use crate::transport::{Closure, UnusableResponse};

/// What the failure of a whole request says about its cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultScope {
    /// The server is silent, or the connection has ended. The request may be the cause.
    Connection,
    /// The server has refused the request, because it no longer knows the session.
    Session,
    /// The server has refused the request, as it would any other of its kind.
    Server,
    /// The request or its response is too large.
    Size,
    /// One of the operations may be the cause.
    Content,
}

impl FaultScope {
    pub(crate) fn of(status: StatusCode) -> Self {
        match status {
            StatusCode::BadTimeout | StatusCode::BadConnectionClosed | StatusCode::BadNotConnected => {
                Self::Connection
            }
            StatusCode::BadSecureChannelClosed
            | StatusCode::BadSecureChannelIdInvalid
            | StatusCode::BadSessionClosed
            | StatusCode::BadSessionIdInvalid
            | StatusCode::BadSessionNotActivated => Self::Session,
            StatusCode::BadServerHalted
            | StatusCode::BadServerNotConnected
            | StatusCode::BadServerTooBusy
            | StatusCode::BadServiceUnsupported
            | StatusCode::BadShutdown
            | StatusCode::BadSubscriptionIdInvalid
            | StatusCode::BadTcpServerTooBusy => Self::Server,
            StatusCode::BadEncodingLimitsExceeded
            | StatusCode::BadRequestTooLarge
            | StatusCode::BadResponseTooLarge
            | StatusCode::BadTcpMessageTooLarge
            | StatusCode::BadTooManyOperations => Self::Size,
            _ => Self::Content,
        }
    }

    /// Returns whether other requests can still succeed.
    pub(crate) fn is_limited_to_request(self) -> bool {
        matches!(self, Self::Size | Self::Content)
    }
}

/// Returns what the server has done, as a phrase that follows its address.
pub(crate) fn describe(error: &UaError, closure: Option<&Closure>) -> String {
    if let Some(response) = error.source().and_then(|source| source.downcast_ref::<UnusableResponse>()) {
        return response.to_string();
    }
    match (error.status(), closure) {
        (StatusCode::BadTimeout, _) => "does not answer".to_owned(),
        (status, Some(closure)) if status == closure.status || status == StatusCode::BadConnectionClosed => {
            closure.problem.clone()
        }
        (StatusCode::BadConnectionClosed, None) => "has closed the connection".to_owned(),
        (status, _) => format!("has failed a request with {status}"),
    }
}
