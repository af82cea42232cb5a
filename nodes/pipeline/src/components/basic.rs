//! The Studio components `variable_set`, `logger` and `loop`.

use kailash_core::{Map, Result, Text, Value, node::Context, secrets::mask_urls, value};

use super::{Fields, inline, invalid_setting, json_transform::find_path};
use crate::component::{ComponentCall, ComponentType, PipelineDialect};

/// The maximum number of characters of a message or of its data in the log.
const MAX_LOGGED_CHARS: usize = 4096;

pub(super) const VARIABLE_SET: ComponentType = ComponentType {
    names: &["variable_set"],
    dialect: PipelineDialect::Studio,
    settings: &["name", "value", "scope", "overwrite", "extract_path"],
    timeout_ms: None,
    counterpart: None,
    prepare: |_| inline(|call, _| set_variable(call)),
};

pub(super) const LOGGER: ComponentType = ComponentType {
    names: &["logger"],
    dialect: PipelineDialect::Studio,
    settings: &["message", "level", "data", "tags", "emit_to_trace", "passthrough"],
    timeout_ms: None,
    counterpart: None,
    prepare: |_| inline(log_message),
};

pub(super) const LOOP: ComponentType = ComponentType {
    names: &["loop"],
    dialect: PipelineDialect::Studio,
    settings: &["items", "batch_size", "max_iterations", "start_index", "include_metadata"],
    timeout_ms: None,
    counterpart: None,
    prepare: |_| inline(|call, _| split_into_batches(Fields::new(&call.settings))),
};

/// Later stages read the value from the record. As in FlowMason, only a loop variable counts as a previous value.
fn set_variable(call: &ComponentCall) -> Result<Value> {
    let fields = Fields::new(&call.settings);
    let name: Text = fields.required("name")?;
    let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_word || !name.starts_with(|c: char| !c.is_ascii_digit()) {
        return Err(invalid_setting("name", &format!("is `{name}`, which is no name of a variable"))
            .with_hint("use letters, digits and `_`, and start with a letter"));
    }
    let mut value: Value = fields.required("value")?;
    if let Some(path) = fields.filled("extract_path")? {
        value = find_path(&value, &path)?;
    }
    let previous = call.inputs.get(&name).cloned();
    let was_set = fields.or("overwrite", true)? || previous.is_none();
    let value = if was_set { Some(value) } else { previous.clone() };
    Ok(value!({"name": name, "value": value, "previous_value": previous, "was_set": was_set}))
}

fn log_message(call: &ComponentCall, cx: &Context) -> Result<Value> {
    let fields = Fields::new(&call.settings);
    let message: Text = fields.required("message")?;
    let level = fields.choice("level", &["info", "debug", "warning", "error"])?;
    let mut details = Map::new();
    if let Some(tags) = fields.optional::<Vec<(Text, Text)>>("tags")? {
        details.extend(tags.into_iter().map(|(name, tag)| (name, Value::from(tag))));
    }
    details.extend(fields.optional::<Value>("data")?.map(|data| (Text::from("data"), data)));
    let details = (!details.is_empty()).then(|| call.secrets.mask(details.into()).to_json()).transpose()?;
    write_log(level, &call.secrets.mask_text(&message), details.as_deref(), cx);
    // The id is the same when a resumed run repeats the stage.
    let id = blake3::hash(cx.idempotency_key().as_bytes()).to_hex();
    Ok(
        value!({"logged": true, "log_id": (&id[..8]), "passthrough": (fields.optional::<Value>("passthrough")?)}),
    )
}

/// Logs the message of a pipeline. It is a field of the event, so control characters are escaped.
pub(super) fn write_log(level: &str, message: &str, details: Option<&str>, cx: &Context) {
    let clip = |text: &str| mask_urls(text.chars().take(MAX_LOGGED_CHARS).collect::<String>());
    macro_rules! log {
        ($level:ident) => {
            tracing::$level!(
                target: "kailash_nodes::pipeline::components::basic",
                unit = %cx.unit(),
                text = ?clip(message),
                details = details.map(clip),
                "pipeline message"
            )
        };
    }
    match level {
        "debug" => log!(debug),
        "warning" | "warn" => log!(warn),
        "error" | "critical" => log!(error),
        _ => log!(info),
    }
}

fn split_into_batches(fields: Fields<'_>) -> Result<Value> {
    let count = |number: i64| usize::try_from(number).unwrap_or(usize::MAX);
    let items: Vec<Value> = fields.required("items")?;
    let size = fields.within("batch_size", 1_i64, 1..=1000)?;
    let max_batches = fields.optional_within("max_iterations", 1..=i64::MAX)?.map_or(usize::MAX, count);
    let start = fields.within("start_index", 0, 0..=i64::from(u32::MAX))?;
    let rest = items.get(count(start)..).unwrap_or_default();
    let batches: Vec<_> = rest.chunks(count(size)).take(max_batches).collect();
    let processed = start + batches.iter().map(|batch| batch.len() as i64).sum::<i64>();
    let remaining = items.len() as i64 - processed;
    let metadata = if fields.or("include_metadata", true)? {
        value!({"start_index": start, "batch_size": size, "items_processed": processed, "items_remaining": remaining})
    } else {
        Map::new().into()
    };
    Ok(value!({
        "batches": (batches.iter().map(|batch| Value::list(batch.to_vec())).collect::<Value>()),
        "total_items": (items.len()),
        "total_batches": (batches.len()),
        "has_more": (remaining > 0),
        "metadata": metadata,
    }))
}
