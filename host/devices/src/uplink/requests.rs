//! The requests that an operator leaves at the hub for a device, and their answers.
//!
//! # At most once
//!
//! The hub addresses a change to the process that the device runs at that moment, and offers it until it has an answer.
//! That process remembers the ids of its changes. No other process gets the change, so neither a crash nor a restore of
//! either side repeats it, and the device needs no room on its disk for that.

use std::fmt;

use kailash_core::{Error, ErrorKind, Result, Text, exec::Timestamp};
use kailash_host_base::{
    config::HubRequests,
    keys::{Scope, Scopes},
};
use kailash_host_runs::workflows::check_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// The most dead letters that one request changes.
pub const MAX_REQUEST_LETTERS: usize = 100;
/// The largest [`RequestAnswer::body`].
pub(crate) const MAX_ANSWER_BYTES: usize = 1 << 20;
const MAX_LETTER_ID_BYTES: usize = 64;

/// All that an operator can ask of a device through its hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
#[schemars(title = "DeviceFlowAction")]
#[non_exhaustive]
pub enum FlowAction {
    /// Lists the flows.
    ListFlows,
    /// Gets the status and the log of a flow.
    GetFlow {
        /// The name of the flow.
        flow: Text,
    },
    /// Restarts a flow, or starts a stopped one.
    RestartFlow {
        /// The name of the flow.
        flow: Text,
    },
    /// Gets a page of dead letters.
    ListLetters {
        /// The name of the flow.
        flow: Text,
        /// `next` of the previous page.
        #[serde(default)]
        after: Option<Text>,
    },
    /// Gets a dead letter with its item.
    GetLetter {
        /// The name of the flow.
        flow: Text,
        /// The id of the dead letter.
        id: Text,
    },
    /// Sends dead letters to their nodes again, and stops at the first error.
    RetryLetters {
        /// The name of the flow.
        flow: Text,
        /// The ids of 1 to 100 dead letters.
        ids: Vec<Text>,
    },
    /// Deletes dead letters, and stops at the first error.
    RemoveLetters {
        /// The name of the flow.
        flow: Text,
        /// The ids of 1 to 100 dead letters.
        ids: Vec<Text>,
    },
}

impl FlowAction {
    /// Returns the flow, if the action concerns one.
    #[must_use]
    pub fn flow(&self) -> Option<&Text> {
        match self {
            Self::ListFlows => None,
            Self::GetFlow { flow }
            | Self::RestartFlow { flow }
            | Self::ListLetters { flow, .. }
            | Self::GetLetter { flow, .. }
            | Self::RetryLetters { flow, .. }
            | Self::RemoveLetters { flow, .. } => Some(flow),
        }
    }

    /// Returns the scope that the action needs.
    #[must_use]
    pub fn scope(&self) -> Scope {
        match self {
            Self::ListFlows | Self::GetFlow { .. } | Self::ListLetters { .. } | Self::GetLetter { .. } => {
                Scope::Read
            }
            Self::RetryLetters { .. } => Scope::Execute,
            Self::RestartFlow { .. } | Self::RemoveLetters { .. } => Scope::Manage,
        }
    }

    /// Returns whether the action changes the device.
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.scope() != Scope::Read
    }

    /// Returns the method and the path of each call of a host's API that the action stands for. `escape` makes a segment
    /// of a path from a name.
    #[doc(hidden)]
    pub fn calls(&self, escape: fn(&str) -> String) -> Vec<(reqwest::Method, String)> {
        use reqwest::Method;

        let flow = self.flow().map(|flow| escape(flow)).unwrap_or_default();
        let letters = format!("dead-letters/flows/{flow}");
        let letter = |id: &Text| format!("{letters}/{}", escape(id));
        match self {
            Self::ListFlows => vec![(Method::GET, "flows".to_owned())],
            Self::GetFlow { .. } => vec![(Method::GET, format!("flows/{flow}"))],
            Self::RestartFlow { .. } => vec![(Method::POST, format!("flows/{flow}/restart"))],
            Self::ListLetters { after, .. } => {
                vec![(
                    Method::GET,
                    format!("{letters}?after={}", escape(after.as_deref().unwrap_or_default())),
                )]
            }
            Self::GetLetter { id, .. } => vec![(Method::GET, letter(id))],
            Self::RetryLetters { ids, .. } => {
                ids.iter().map(|id| (Method::POST, letter(id) + "/retry")).collect()
            }
            Self::RemoveLetters { ids, .. } => ids.iter().map(|id| (Method::DELETE, letter(id))).collect(),
        }
    }

    /// Checks the names in the action, and that a device with the setting `allowed` takes it. Both sides do this.
    pub(crate) fn check(&self, allowed: HubRequests) -> Result<()> {
        let needed = if self.is_change() { HubRequests::Repair } else { HubRequests::Read };
        if allowed < needed {
            let message = format!(
                "the device does not allow this request: its `edge.hub_requests` is `{}`",
                allowed.as_str()
            );
            let hint = format!(
                "run `kailash edge config set edge.hub_requests {}` on the device, and restart it",
                needed.as_str()
            );
            return Err(Error::new(ErrorKind::Denied, "device.request_denied", message).with_hint(hint));
        }

        if let Some(flow) = self.flow() {
            check_name(flow)?;
        }
        match self {
            Self::GetLetter { id, .. } | Self::ListLetters { after: Some(id), .. } => {
                check_letter_ids(std::slice::from_ref(id))
            }
            Self::RetryLetters { ids, .. } | Self::RemoveLetters { ids, .. } => check_letter_ids(ids),
            // It would run beside its successor, and no request could stop it.
            Self::RestartFlow { flow } if flow.contains(super::SET_ASIDE_INFIX) => {
                let message = format!("the flow `{flow}` was set aside, so a hub cannot start it");
                Err(Error::invalid("hub.input", message).with_hint("give the device its former set again"))
            }
            _ => Ok(()),
        }
    }
}

fn check_letter_ids(ids: &[Text]) -> Result<()> {
    if !(1..=MAX_REQUEST_LETTERS).contains(&ids.len()) {
        let message = format!("a request takes 1 to {MAX_REQUEST_LETTERS} dead letters, not {}", ids.len());
        return Err(Error::invalid("hub.input", message).at("ids"));
    }

    for id in ids {
        let is_word = id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_word || !(1..=MAX_LETTER_ID_BYTES).contains(&id.len()) {
            let message = format!("`{:.64}` is not the id of a dead letter", id.as_str());
            return Err(Error::invalid("hub.input", message).with_hint("`kailash dlq list` shows the ids"));
        }
    }
    Ok(())
}

/// Describes the action for the audit logs.
impl fmt::Display for FlowAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ListFlows => write!(f, "list the flows"),
            Self::GetFlow { flow } => write!(f, "read the flow {flow}"),
            Self::RestartFlow { flow } => write!(f, "restart the flow {flow}"),
            Self::ListLetters { flow, .. } => write!(f, "list the dead letters of {flow}"),
            Self::GetLetter { flow, id } => write!(f, "read a dead letter of {flow}: {id}"),
            Self::RetryLetters { flow, ids } => write!(f, "retry dead letters of {flow}: {}", ids.join(" ")),
            Self::RemoveLetters { flow, ids } => {
                write!(f, "remove dead letters of {flow}: {}", ids.join(" "))
            }
        }
    }
}

/// The rights of the operator's API key, which the device applies as it would those of its own keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// The id of the key. It is empty if the hub needs none.
    pub key: Text,
    /// Its scopes.
    pub scopes: Scopes,
    /// The only workflows that it sees.
    pub workflows: Option<Vec<String>>,
    /// Whether it sees no items and no error messages.
    pub hide_outputs: bool,
}

/// Delivers the answer to a request, if the device has one, and asks for the next [`RequestOffer`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestPoll {
    /// As [`Upload::process`](super::Upload::process).
    pub process: u32,
    /// The answer that the hub has not confirmed yet.
    pub answer: Option<RequestAnswer>,
}

/// A request as the device gets it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestOffer {
    /// A random id.
    pub id: Text,
    /// A [`FlowAction`] as JSON, so that a device can refuse one of a later release and go on.
    pub action: String,
    /// Who has asked.
    pub requester: Requester,
    /// The time that is left. It is no date, because the device's clock may be wrong.
    pub valid_ms: u64,
}

/// What the device's own API has answered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestAnswer {
    /// The id of the request.
    pub id: Text,
    /// The HTTP status.
    pub status: u16,
    /// The body, as JSON.
    pub body: String,
}

impl RequestAnswer {
    /// Returns an answer with the problem details of `error`.
    pub(crate) fn refusal(id: Text, error: &Error) -> Self {
        let status = if error.kind() == ErrorKind::Denied { 403 } else { 422 };
        let problem = json!({ "status": status, "code": error.code(), "detail": error.message(), "hint": error.hint() });
        Self { id, status, body: problem.to_string() }
    }

    /// Returns the answer that stands for one that is too large or too deep.
    pub(crate) fn too_large(id: Text) -> Self {
        let message = "the device has executed the request, but the hub or a proxy does not take its answer";
        let hint =
            "an answer is JSON of at most 1 MiB; read it on the device, or raise a lower limit of the proxy";
        Self::refusal(id, &Error::invalid("device.answer_size", message).with_hint(hint))
    }
}

/// A request for a device, as its operator sees it at the hub.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "DeviceRequest")]
#[non_exhaustive]
pub struct DeviceRequest {
    /// The id, which the audit logs of both sides name.
    pub id: Text,
    /// How far it has come.
    pub state: RequestState,
    /// The time by the hub's clock after which the device no longer starts it.
    pub expires_at: Timestamp,
    /// The HTTP status of the device's answer.
    pub status: Option<u16>,
    /// What the same call answers on the device: its response, problem details, or null.
    pub body: Json,
}

/// How far a request has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RequestState {
    /// The device has not fetched it yet.
    Waiting,
    /// The device has fetched it.
    Fetched,
    /// The device has answered, perhaps with an error.
    Answered,
    /// The device has not fetched it in time.
    Expired,
    /// The device has restarted before it fetched the change, and will not get it.
    Dropped,
    /// The device has fetched it, and then has restarted or fallen silent. It may have happened, and is not repeated.
    Unanswered,
}
