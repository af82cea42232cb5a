//! The session of a subscriber at its broker, and what the state of the source keeps of it.
//!
//! ```text
//! store the client id ──> connect ──> unsubscribe from removed topics ──> subscribe ──> store the topics
//! ```
//! The id is on disk before the broker learns of it, so no crash leaves a session that the flow does not know.

use std::time::Duration;

use kailash_core::{
    Result, Text, Value,
    exec::Timestamp,
    from_value,
    node::{Context, LocalDevice, StageState},
    to_value,
};
use rumqttc::QoS;
use serde::{Deserialize, Serialize};

use super::{
    connection::{MqttConnection, SessionOptions},
    presence::PresenceMessages,
    settings::{MqttSettings, SESSION_EXPIRY, unique_id},
    subscribe::SubscriberSettings,
};

const SESSION_KEY: &str = "session";
/// The state entry with the time, in microseconds, before which the broker holds no message for the source.
const COMPLETE_UNTIL_KEY: &str = "complete_until";

/// How long ending a session may take. If that fails, the session expires.
const END_TIMEOUT: Duration = Duration::from_secs(3);

/// A persistent session, as the state of its source has it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct StoredSession {
    /// The random text from which the source derives its client id, unless the config has one.
    seed: String,
    client_id: String,
    /// The topic filters that the session may have.
    filters: Vec<String>,
    /// Whether the broker has ever granted its subscription.
    is_granted: bool,
}

impl StoredSession {
    fn read(state: &StageState) -> Result<Option<Self>> {
        state.get(SESSION_KEY).map(from_value).transpose()
    }

    fn write(&self, state: &mut StageState) -> Result<()> {
        if Self::read(state)?.as_ref() != Some(self) {
            state.set(SESSION_KEY, to_value(self)?);
        }
        Ok(())
    }

    /// Returns whether the session belongs to this source alone. A copied state has that of another device, and a config with
    /// `persistent: true` names one that outlives its flow.
    fn is_owned_by(&self, request: &SubscriberSettings) -> bool {
        let is_configured = request.settings.client_id.as_ref() == Some(&self.client_id);
        is_configured && request.persistent != Some(true)
            || self.client_id == derived_id(&self.seed, request.device.as_ref())
    }
}

/// How a source connects at one start.
#[derive(Clone)]
pub(super) struct SessionStart {
    /// `None` generates a unique id.
    pub(super) client_id: Option<String>,
    pub(super) presence: PresenceMessages,
    pub(super) options: SessionOptions,
    /// The filters that the session may still have, and the node no longer names.
    pub(super) removed_filters: Vec<String>,
    /// Whether messages are missing if the broker has no session.
    pub(super) is_expected: bool,
    /// The time before which the session holds no message, if that is known.
    pub(super) complete_until: Option<Timestamp>,
}

impl SessionStart {
    /// Returns the start of a source that stores nothing, which only its config decides.
    pub(super) fn from_config(request: &SubscriberSettings) -> Self {
        let persistent = request.persistent == Some(true);
        let expiry = if persistent { request.session_expiry } else { SESSION_EXPIRY };
        Self {
            client_id: request.settings.client_id.clone(),
            presence: request.settings.presence.clone(),
            options: SessionOptions { expiry, persistent },
            removed_filters: Vec::new(),
            is_expected: false,
            complete_until: None,
        }
    }

    /// Returns the start of a source in a run or, with `is_trial`, in a flow that is only tried out.
    ///
    /// The client id of the config is that of the real flow. Connecting with it would disconnect that flow, and discard or
    /// empty its session. The birth message and the will would speak for that flow too.
    pub(super) fn beside_flow(request: &SubscriberSettings, is_trial: bool) -> Self {
        let start = Self::from_config(request);
        let may_take_id = match request.persistent {
            None => false,
            Some(true) => !is_trial,
            Some(false) => true,
        };
        if start.client_id.is_none() || may_take_id {
            return start;
        }

        let options = SessionOptions { expiry: SESSION_EXPIRY, persistent: false };
        Self { client_id: None, presence: PresenceMessages::default(), options, ..start }
    }

    /// Returns the start of a source whose `state` the flow keeps, and records its session there. Ends a session that the
    /// source has no more use for.
    ///
    /// # Errors
    /// A damaged state.
    pub(super) async fn from_state(
        request: &SubscriberSettings,
        filters: &[String],
        state: &mut StageState,
        cx: &Context,
    ) -> Result<Self> {
        // A broker keeps no message of QoS 0 for a client that is away.
        if !request.persistent.unwrap_or(request.qos != QoS::AtMostOnce) {
            warn_unless_ended(end(request, state, cx).await);
            return Ok(Self::from_config(request));
        }

        let stored = StoredSession::read(state)?;
        let seed = stored.as_ref().map_or_else(unique_id, |stored| stored.seed.clone());
        let configured_id = request.settings.client_id.clone();
        let client_id = configured_id.unwrap_or_else(|| derived_id(&seed, request.device.as_ref()));
        let is_expected = stored.as_ref().is_some_and(|stored| stored.is_granted);

        let mut removed_filters = Vec::new();
        match stored {
            Some(stored) if stored.client_id == client_id => {
                removed_filters.extend(stored.filters.into_iter().filter(|filter| !filters.contains(filter)));
            }
            _ => warn_unless_ended(end(request, state, cx).await),
        }

        let filters = [filters, &removed_filters].concat();
        StoredSession { seed, client_id: client_id.clone(), filters, is_granted: is_expected }
            .write(state)?;
        let complete_until = state.get(COMPLETE_UNTIL_KEY).and_then(Value::as_i64);
        Ok(Self {
            client_id: Some(client_id),
            presence: request.settings.presence.clone(),
            options: SessionOptions { expiry: request.session_expiry, persistent: true },
            removed_filters,
            is_expected,
            complete_until: complete_until.map(Timestamp::from_unix_micros),
        })
    }
}

/// Returns whether `state` has a session.
pub(super) fn is_stored(state: &StageState) -> bool {
    state.get(SESSION_KEY).is_some()
}

/// Records that the stored session, if there is one, now has exactly these `filters`.
///
/// # Errors
/// A damaged state.
pub(super) fn record_granted(state: &mut StageState, filters: &[String]) -> Result<()> {
    let Some(stored) = StoredSession::read(state)? else { return Ok(()) };
    StoredSession { filters: filters.to_vec(), is_granted: true, ..stored }.write(state)
}

/// Records that the stored session, if there is one, holds no message from before `time`.
pub(super) fn record_complete_until(state: &mut StageState, time: Option<Timestamp>) {
    if let Some(time) = time.filter(|_| is_stored(state)) {
        state.set(COMPLETE_UNTIL_KEY, time.unix_micros());
    }
}

/// Removes the session from `state`, and ends it at the broker if it belongs to this source alone.
///
/// # Errors
/// The broker cannot be reached.
pub(super) async fn end(request: &SubscriberSettings, state: &mut StageState, cx: &Context) -> Result<()> {
    let stored = StoredSession::read(state)?;
    state.remove(SESSION_KEY);
    state.remove(COMPLETE_UNTIL_KEY);
    let Some(stored) = stored.filter(|stored| stored.is_owned_by(request)) else { return Ok(()) };

    // A clean start discards the session, in both versions of MQTT.
    let settings = MqttSettings {
        client_id: Some(stored.client_id),
        presence: PresenceMessages::default(),
        ..request.settings.clone()
    };
    let clean = SessionOptions { expiry: Duration::ZERO, persistent: false };
    let connection = MqttConnection::open(settings.connect_options(cx).await?, clean, None);
    let connected = connection.first_attempt(END_TIMEOUT).await;
    connection.close().await;
    connected
}

/// Logs a failure to [`end`] a session, which must not keep the source from its work.
pub(super) fn warn_unless_ended(ended: Result<()>) {
    if let Err(error) = ended {
        tracing::warn!(
            target: "kailash_nodes::mqtt::session",
            %error,
            "cannot end an MQTT session; the broker keeps it until it expires"
        );
    }
}

/// Returns a client id that is short enough for every broker. Devices with copies of one state get different ones.
fn derived_id(seed: &str, device: Option<&LocalDevice>) -> String {
    let device = device.map(|device| &device.0).map_or("", Text::as_str);
    let hash = blake3::hash(format!("{seed}/{device}").as_bytes());
    format!("kailash-{}", &hash.to_hex()[..15])
}
