//! Reads `generation_config`, and writes the settings of a request in the terms of each API.

use kailash_core::{Error, Map, Result, Value, from_value};
use serde_json::{Value as Json, json};

use super::{GenerationConfig, server::without_nulls, types::invalid_request};

/// Settings that Ollama reads from `options`, and other servers from the body.
const SAMPLERS: &[&str] =
    &["min_p", "typical_p", "repeat_last_n", "mirostat", "mirostat_eta", "mirostat_tau"];
/// Settings that are translated for the API that lacks them.
const TRANSLATED: &[&str] =
    &["format", "response_format", "think", "reasoning_effort", "num_predict", "max_completion_tokens"];
const OLLAMA_OPTIONS: &[&str] =
    &["num_ctx", "num_keep", "num_batch", "num_gpu", "main_gpu", "num_thread", "use_mmap"];
const OLLAMA_FIELDS: &[&str] = &["keep_alive", "truncate", "shift"];
const OPENAI_FIELDS: &[&str] =
    &["chat_template_kwargs", "grammar", "logit_bias", "repetition_penalty", "verbosity"];
/// Further fields of the body.
const EXTRA_BODY: &str = "extra_body";

const TOKEN_LIMITS: &[&str] = &["max_tokens", "num_predict", "max_completion_tokens"];
const SYNONYMS: [&[&str]; 4] = [
    &["stop", "stop_sequences"],
    TOKEN_LIMITS,
    &["format", "response_format"],
    &["think", "reasoning_effort"],
];

impl GenerationConfig {
    /// Parses the settings of a document. A request has no others.
    pub(super) fn parse(mut settings: Map) -> Result<Self> {
        settings.retain(|_, value| !value.is_null());
        for names in SYNONYMS {
            let given: Vec<_> = names.iter().filter(|name| settings.contains_key(name)).collect();
            if let [first, second, ..] = given.as_slice() {
                return Err(invalid_request(format!(
                    "`{first}` and `{second}` mean the same: set only one of them"
                )));
            }
        }
        if let Some(stop) = settings.remove("stop") {
            settings.insert(
                "stop_sequences",
                if stop.as_str().is_some() { Value::list(vec![stop]) } else { stop },
            );
        }
        let omitted = ["max_tokens", "temperature", "top_p"]
            .into_iter()
            .filter(|name| !settings.contains_key(name))
            .collect();
        let names =
            [SAMPLERS, TRANSLATED, OLLAMA_OPTIONS, OLLAMA_FIELDS, OPENAI_FIELDS, &[EXTRA_BODY]].concat();
        let further: Vec<_> = names.iter().filter_map(|name| Some((*name, settings.remove(name)?))).collect();
        let mut config: Self = from_value(&Value::from(settings)).map_err(|error| {
            let key = error.place().map(|key| format!("`{key}`: ")).unwrap_or_default();
            invalid_request(format!("{key}{}", error.message()))
                .with_hint(format!("further settings: {}", names.join(" ")))
        })?;
        config.omitted = omitted;
        for (name, value) in further {
            config.set(name, &value)?;
        }
        config.validate().map(|()| config)
    }

    /// Adds a setting that has no field here, such as `num_ctx`, `think` or `format`. A request fails if its API
    /// lacks the setting.
    ///
    /// # Errors
    /// Kind `Invalid`, code `llm.request`, if the value does not fit the setting.
    pub fn set(&mut self, name: &str, value: &Value) -> Result<()> {
        let value =
            serde_json::to_value(value).map_err(|error| invalid_request(format!("`{name}`: {error}")))?;
        let expected = match name {
            "num_ctx" if value.as_u64().is_none_or(|tokens| tokens == 0) => "a positive whole number",
            "think" if !value.is_boolean() && !value.is_string() => "true, false or a level such as `low`",
            "format" if value != "json" && !value.is_object() => "`json` or a JSON Schema",
            "response_format" if !value["type"].is_string() => "a map such as {type: json_object}",
            EXTRA_BODY if !value.is_object() => "a map",
            _ => {
                self.further.insert(name.to_owned(), value);
                return Ok(());
            }
        };
        Err(invalid_request(format!("`{name}` must be {expected}, not {value}")))
    }

    /// Returns whether the settings have a limit on the tokens of the answer, under any of its names.
    pub(super) fn limits_tokens(&self) -> bool {
        !self.omitted.contains(&"max_tokens")
            || TOKEN_LIMITS.iter().any(|name| self.further.contains_key(*name))
    }

    pub(super) fn requests_json(&self) -> bool {
        self.further.contains_key("format")
            || self.further.get("response_format").is_some_and(|format| !ollama_format(format).is_null())
    }

    /// Returns the fields that are set. `limit` is the server's name for `max_tokens`.
    fn sampling(&self, limit: &str) -> Json {
        let is_given = |name: &'static str| !self.omitted.contains(&name);
        without_nulls(json!({
            limit: is_given("max_tokens").then_some(self.max_tokens),
            "temperature": is_given("temperature").then_some(self.temperature),
            "top_p": is_given("top_p").then_some(self.top_p),
            "top_k": self.top_k,
            // An empty list would replace the stop sequences of the model.
            "stop": (!self.stop_sequences.is_empty()).then_some(&self.stop_sequences),
            "seed": self.seed,
            "frequency_penalty": self.frequency_penalty,
            "presence_penalty": self.presence_penalty,
            "repeat_penalty": self.repeat_penalty,
        }))
    }

    /// Returns the body for Ollama that has the settings and the fields of `request`.
    pub(super) fn ollama_body(&self, request: Json) -> Result<Json> {
        // By default, Ollama drops what exceeds the context, before and while it generates.
        let mut body = json!({"options": self.sampling("num_predict"), "truncate": false, "shift": false});
        for (name, value) in self.further.clone() {
            match name.as_str() {
                EXTRA_BODY => {}
                "format" => body["format"] = value,
                "response_format" => body["format"] = ollama_format(&value),
                "reasoning_effort" if value == "none" => body["think"] = json!(false),
                "think" | "reasoning_effort" => body["think"] = value,
                "num_predict" | "max_completion_tokens" => body["options"]["num_predict"] = value,
                name if OLLAMA_FIELDS.contains(&name) => body[name] = value,
                name if SAMPLERS.contains(&name) || OLLAMA_OPTIONS.contains(&name) => {
                    body["options"][name] = value;
                }
                name => return Err(unknown_setting("Ollama", name)),
            }
        }
        Ok(self.complete(body, request))
    }

    /// Like [`ollama_body`](Self::ollama_body), for OpenAI's API. `limit` is the server's name for `max_tokens`.
    pub(super) fn openai_body(&self, limit: &str, request: Json) -> Result<Json> {
        let mut body = self.sampling(limit);
        for (name, value) in self.further.clone() {
            let field = match name.as_str() {
                EXTRA_BODY => continue,
                "format" if value == "json" => json!({"response_format": {"type": "json_object"}}),
                "format" => {
                    let schema = json!({"name": "answer", "schema": value});
                    json!({"response_format": {"type": "json_schema", "json_schema": schema}})
                }
                "think" if value.is_boolean() => json!({"chat_template_kwargs": {"enable_thinking": value}}),
                "think" => json!({"reasoning_effort": value}),
                "num_predict" => json!({limit: value}),
                name if [SAMPLERS, TRANSLATED, OPENAI_FIELDS].concat().contains(&name) => {
                    json!({name: value})
                }
                name => return Err(unknown_setting("OpenAI", name)),
            };
            merge(&mut body, field);
        }
        Ok(self.complete(body, request))
    }

    /// `request` comes last, so that no setting replaces the model or the prompt.
    fn complete(&self, mut body: Json, request: Json) -> Json {
        if let Some(extra) = self.further.get(EXTRA_BODY) {
            merge(&mut body, extra.clone());
        }
        merge(&mut body, request);
        without_nulls(body)
    }
}

fn merge(target: &mut Json, source: Json) {
    match source {
        Json::Object(fields) if target.is_object() => {
            for (name, value) in fields {
                merge(&mut target[name], value);
            }
        }
        other => *target = other,
    }
}

/// Converts a `response_format`. Plain text is null.
fn ollama_format(format: &Json) -> Json {
    match format["json_schema"].get("schema").or(format.get("schema")) {
        Some(schema) => schema.clone(),
        None if format["type"] == "text" => Json::Null,
        None => json!("json"),
    }
}

/// Most servers would ignore the setting without a message.
fn unknown_setting(api: &str, name: &str) -> Error {
    invalid_request(format!("{api}'s API has no setting `{name}`"))
        .with_hint("set it on the server, name another `provider`, or send it anyway in `extra_body`")
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn parse(settings: Value) -> Result<GenerationConfig> {
        GenerationConfig::parse(settings.into_map().unwrap())
    }

    #[test]
    fn request_has_only_the_given_settings_in_the_terms_of_its_api() {
        let schema =
            json!({"type": "json_schema", "json_schema": {"name": "answer", "schema": {"type": "array"}}});
        for (settings, mut ollama, openai) in [
            (value!({"top_p": null}), json!({}), Some(json!({}))),
            (value!({"top_p": 0.9}), json!({"options": {"top_p": 0.9}}), Some(json!({"top_p": 0.9}))),
            (
                value!({"num_ctx": 9, "keep_alive": 0}),
                json!({"options": {"num_ctx": 9}, "keep_alive": 0}),
                None,
            ),
            (value!({"think": "low"}), json!({"think": "low"}), Some(json!({"reasoning_effort": "low"}))),
            (
                value!({"format": {"type": "array"}}),
                json!({"format": {"type": "array"}}),
                Some(json!({"response_format": schema})),
            ),
            (
                value!({"response_format": {"type": "json_object"}}),
                json!({"format": "json"}),
                Some(json!({"response_format": {"type": "json_object"}})),
            ),
            (value!({"extra_body": {"a": 1, "model": "other"}}), json!({"a": 1}), Some(json!({"a": 1}))),
        ] {
            let config = parse(settings).unwrap();
            merge(&mut ollama, json!({"options": {}, "truncate": false, "shift": false}));
            assert_eq!(config.ollama_body(json!({"model": null})).unwrap(), ollama);
            assert_eq!(config.openai_body("max_tokens", json!({"model": null})).ok(), openai);
        }
    }

    #[test]
    fn invalid_setting_is_named() {
        for (settings, expected) in [
            (value!({"num_ctx": "8k"}), "`num_ctx` must be"),
            (value!({"format": "yaml"}), "`format` must be"),
            (value!({"max_tokens": 1, "num_predict": 2}), "mean the same"),
        ] {
            let error = parse(settings).unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }
}
