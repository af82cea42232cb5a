//! Translates the request parameters of the Kailash SDK for Python.

use kailash_core::{
    Map, Value,
    import::{SdkConfig, SdkNode},
    node::Inputs,
};

/// Returns the translation that the SDK's request nodes share. In the SDK, a status other than 2xx fails the run.
pub(super) fn sdk_request() -> SdkNode {
    SdkNode::new().set("raise_for_status", true).rewrite(remove_empty_auth)
}

/// Removes unused authentication parameters, which are present because exports list every parameter.
pub(super) fn remove_empty_auth(config: &mut SdkConfig<'_>) {
    if config.get("auth_type").is_none_or(|kind| kind.as_str() == Some("")) {
        for key in ["auth_type", "auth_token", "auth_username", "auth_password", "api_key_header"] {
            config.take(key);
        }
    }
    remove_unused_verify_ssl(config);
    if config.get("response_format").and_then(Value::as_str) == Some("binary") {
        config.set("response_format", "bytes");
    }
}

/// Removes `verify_ssl` if the URL is plain HTTP and there is no certificate to verify.
fn remove_unused_verify_ssl(config: &mut SdkConfig<'_>) {
    let is_cleartext =
        |key: &str| config.get(key).and_then(Value::as_str).is_some_and(|url| url.starts_with("http://"));
    if ["url", "base_url", "endpoint"].into_iter().any(is_cleartext) {
        config.take("verify_ssl");
    }
}

/// Formats the booleans in the map at input `index` as Python does: `True` and `False`.
pub(super) fn format_bools_as_python(inputs: &mut Inputs, index: usize) {
    let text = |value: &Value| match value {
        Value::Bool(true) => "True".into(),
        Value::Bool(false) => "False".into(),
        other => other.clone(),
    };
    if let Some(fields) = inputs.get(index).and_then(Value::as_map) {
        let fields = fields.iter().map(|(name, value)| match value {
            Value::List(values) => (name.clone(), values.iter().map(text).collect()),
            single => (name.clone(), text(single)),
        });
        let fields: Map = fields.collect();
        inputs.set(index, fields.into());
    }
}

/// Merges `paginate` and `pagination_params` into `pagination`, with the SDK's defaults.
pub(super) fn rewrite_pagination(config: &mut SdkConfig<'_>) {
    remove_empty_auth(config);
    // Exports redact URLs, so a run must supply them.
    if config.get("base_url").and_then(Value::as_str).is_some_and(|url| url.contains("REDACTED")) {
        config.take("base_url");
    }
    if config.get("response_format").is_none() {
        config.set("response_format", "json");
    }
    let params =
        config.take("pagination_params").and_then(|params| params.into_map().ok()).unwrap_or_default();
    if config.take("paginate").and_then(|flag| flag.as_bool()) != Some(true) {
        return;
    }
    let kind = params.get("type").and_then(Value::as_str).unwrap_or("page").to_owned();
    let param = |key: &str| params.get(key).filter(|value| !value.is_null()).cloned();
    let mut pagination = Map::new();
    pagination.insert("type", kind.as_str());
    pagination.insert("items_path", param("items_path").unwrap_or_else(|| "data".into()));
    pagination.insert("max_pages", param("max_pages").unwrap_or_else(|| 10.into()));
    let type_params = match kind.as_str() {
        "page" => [("page_param", param("page_param")), ("first_page", None)],
        "offset" => [("offset_param", param("offset_param")), ("first_page", None)],
        "cursor" => {
            let path = param("next_page_path").unwrap_or_else(|| "meta.next".into());
            [("cursor_param", param("cursor_param")), ("cursor_path", Some(path))]
        }
        _ => return config.refuse("pagination_params", format!("unsupported pagination type `{kind}`")),
    };
    for (name, value) in type_params {
        if let Some(value) = value {
            pagination.insert(name, value);
        }
    }
    config.set("pagination", pagination);
}
