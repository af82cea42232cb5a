//! `SDKAuditLog`: writes an audit entry for an event to the host's log.

use kailash_core::{
    Kind, Map, Result, Value,
    import::SdkConfig,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Spec},
    ports,
    secrets::is_sensitive_name,
};
use kailash_nodes_kit::parameter::text;
use schemars::JsonSchema;
use serde::Deserialize;

/// The SDK's parameters.
pub(super) const KEYS: &[&str] =
    &["event_data", "event_type", "user_id", "message", "log_level", "include_timestamp", "output_format"];

/// The parameters that the SDK's node reads only from connections and run parameters, each with its input index.
const EVENT_INPUTS: [(&str, usize); 4] =
    [("event_data", 0), ("event_type", 1), ("user_id", 2), ("message", 3)];

const REDACTED: &str = "[REDACTED]";
/// The maximum length of a text in an entry, in characters.
const MAX_DATA_CHARS: usize = 256;
const MAX_NAME_CHARS: usize = 128;
const MAX_MESSAGE_CHARS: usize = 512;

/// Creates an audit entry for an event and writes it to the host's log.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SdkAuditLog {
    /// Values for `event_data`, `event_type`, `user_id` and `message` that go to the log only, not to the outputs.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    #[schemars(transform = Role::Data)]
    log_fields: Map,
}

impl NodeType for SdkAuditLog {
    fn spec() -> Spec {
        spec()
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let fields = self.log_fields.clone();
        Ok(Body::inline(move |inputs, cx| run(inputs, &fields, cx).map(Into::into)))
    }
}

ports! {
    inputs In {
        EVENT_DATA as Data: required(Kind::Map, "The details of the event. Secret values are redacted."),
        EVENT_TYPE as Data: with_default(
            Kind::Text,
            "info",
            "The type of the event; `warning`, `error` and `critical` also set the log level.",
        ),
        USER_ID as Data: optional(Kind::Any, "The user who caused the event."),
        MESSAGE as Data: with_default(Kind::Text, "", "A short description of the event."),
        LOG_LEVEL as Data: with_default(
            Kind::Text,
            "INFO",
            "The lowest level that is written: DEBUG, INFO, WARNING, ERROR or CRITICAL.",
        ),
        INCLUDE_TIMESTAMP: with_default(Kind::Bool, true, "Whether the entry includes a timestamp."),
        OUTPUT_FORMAT as Data: with_default(
            Kind::Text,
            "json",
            "The log format: json, or any other name for a line of text.",
        ),
    }
    outputs Out {
        AUDIT_ENTRY: new(Kind::Map, "The entry: event_type, message, user_id, data and timestamp."),
        LOGGED: new(Kind::Bool, "True."),
        LOG_LEVEL: new(Kind::Text, "The type of the event."),
        TIMESTAMP: new(Kind::Text, "The time of the entry."),
    }
}

fn spec() -> Spec {
    Spec::new("SDKAuditLog", "sdk", "Creates an audit entry for an event and writes it to the host's log.")
        .ports(In)
        .ports(Out)
        .effect(Effect::Effectful)
}

/// Moves the configured event fields to `log_fields`. The SDK omits them from the outputs, and so does this node. The
/// log still includes them, because an audit record must not lose its user or message.
pub(super) fn translate(config: &mut SdkConfig<'_>) {
    let mut fields = Map::new();
    for (key, _) in EVENT_INPUTS {
        let Some(value) = config.take(key).filter(|_| !config.has_input(key)) else { continue };
        if key == "event_data" {
            config.set(key, Map::new());
        }
        let is_default =
            matches!((key, value.as_str()), ("event_type", Some("info")) | ("message", Some("")));
        if !is_default {
            let message = format!(
                "`{key}` from the config goes to the log but, as in the SDK, not to the outputs: connect it, or use the type AuditLog"
            );
            config.warn(key, message);
            fields.insert(key, value);
        }
    }
    if !fields.is_empty() {
        config.set("log_fields", fields);
    }
}

/// An event with secrets and control characters removed.
struct SanitizedEvent {
    kind: String,
    message: String,
    user: Option<String>,
    data: Value,
}

impl SanitizedEvent {
    fn from_inputs(inputs: &Inputs) -> Self {
        Self {
            kind: sanitize(&text(inputs, In::EVENT_TYPE).unwrap_or("info".into()), MAX_NAME_CHARS),
            message: sanitize(&text(inputs, In::MESSAGE).unwrap_or_default(), MAX_MESSAGE_CHARS),
            user: text(inputs, In::USER_ID).map(|user| sanitize(&user, MAX_NAME_CHARS)),
            data: redact(inputs.get(In::EVENT_DATA).cloned().unwrap_or_default()),
        }
    }

    /// Builds the event for the log, in which `fields` override the inputs.
    fn for_log(inputs: &mut Inputs, fields: &Map) -> Self {
        for (key, index) in EVENT_INPUTS {
            if let Some(value) = fields.get(key) {
                inputs.set(index, value.clone());
            }
        }
        Self::from_inputs(inputs)
    }

    fn entry(&self, time: Option<&str>) -> Value {
        let mut entry = Map::with_capacity(5);
        entry.insert("event_type", self.kind.as_str());
        entry.insert("message", self.message.as_str());
        entry.insert("user_id", self.user.clone());
        entry.insert("data", self.data.clone());
        if let Some(time) = time {
            entry.insert("timestamp", time);
        }
        entry.into()
    }
}

fn run(mut inputs: Inputs, log_fields: &Map, cx: &Context) -> Result<Outputs> {
    let time = inputs.bool(In::INCLUDE_TIMESTAMP)?.unwrap_or(true).then(|| cx.clock().now().to_string());
    let event = SanitizedEvent::from_inputs(&inputs);
    let logged = SanitizedEvent::for_log(&mut inputs, log_fields);
    let line = if text(&inputs, In::OUTPUT_FORMAT).is_none_or(|format| format == "json") {
        logged.entry(time.as_deref()).to_json()?
    } else {
        let user = logged.user.as_deref().unwrap_or("none");
        let data = logged.data.to_json()?;
        format!("[{}] {} - User: {user} - Data: {data}", logged.kind, logged.message)
    };
    write_log(&logged.kind, &text(&inputs, In::LOG_LEVEL).unwrap_or("INFO".into()), &line);
    let entry = event.entry(time.as_deref());
    Ok(Outputs::of([
        (Out::AUDIT_ENTRY, entry),
        (Out::LOGGED, true.into()),
        (Out::LOG_LEVEL, event.kind.into()),
        (Out::TIMESTAMP, time.into()),
    ]))
}

/// Logs `line` at the level of `event`, unless that level is below `min_level`.
fn write_log(event: &str, min_level: &str, line: &str) {
    let rank = |level: &str| match level.to_ascii_lowercase().as_str() {
        "critical" | "error" => 3,
        "warning" => 2,
        "debug" => 0,
        _ => 1,
    };
    match rank(event) {
        level if level.max(1) < rank(min_level) => {}
        3 => tracing::error!(target: "kailash::audit", "{line}"),
        2 => tracing::warn!(target: "kailash::audit", "{line}"),
        _ => tracing::info!(target: "kailash::audit", "{line}"),
    }
}

/// Returns `text` on one line, truncated to `max_chars` characters.
fn sanitize(text: &str, max_chars: usize) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(max_chars).collect()
}

/// Redacts the secrets in `value`, which it recognizes by their field names.
fn redact(value: Value) -> Value {
    match value {
        Value::Str(text) => sanitize(&text, MAX_DATA_CHARS).into(),
        Value::List(items) => items.iter().cloned().map(redact).collect(),
        Value::Map(fields) => {
            let fields = fields.iter().map(|(name, value)| {
                let is_secret = is_sensitive_name(name) && !value.is_null();
                (name.clone(), if is_secret { REDACTED.into() } else { redact(value.clone()) })
            });
            fields.collect::<Map>().into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn secrets_and_line_breaks_are_removed() {
        let data = value!({"user": "a\nb", "Api-Key": "k", "list": [{"auth_token": 1}], "secret": null});
        let expected =
            value!({"user": "a b", "Api-Key": REDACTED, "list": [{"auth_token": REDACTED}], "secret": null});
        assert_eq!(redact(data), expected);
        for name in ["pwd", "cookie", "auth", "signing_key"] {
            assert_eq!(redact(value!({name: "s"})), value!({name: REDACTED}));
        }
    }
}
