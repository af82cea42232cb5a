//! Finds and hides the secrets of a pipeline by their values, wherever its templates have put them.
//!
//! What leaves the run is masked. Records are journaled too, but later stages need their secrets, so a record holds a
//! *seal* in place of each: a hash of the run and the secret. A caller cannot write a seal without knowing its secret.

use std::cmp::Reverse;

use kailash_core::{
    Error, Map, Result, RunId, Text, Value,
    data_warnings::DataWarnings,
    node::Context,
    secrets::{self, MASK, MIN_SECRET_BYTES, is_secret_name, is_sensitive_name},
};
use url::Url;

use crate::template::python;

/// The entry of a node's `context` that lists the secret variables of its stage and of all earlier ones.
pub(crate) const SECRET_VARIABLES: &str = "secret_env";

/// A lower-case key up to this length is the name of a field.
const MAX_FIELD_BYTES: usize = 16;

/// The secrets that a stage can meet.
#[derive(Clone, Default)]
pub(crate) struct StageSecrets {
    /// The longest comes first, because it may contain another.
    spellings: Vec<String>,
    /// The start of each seal, if records are sealed.
    seal_prefix: Option<String>,
}

impl StageSecrets {
    pub(crate) fn new(values: impl Iterator<Item = Value>) -> Self {
        let texts = values.flat_map(with_secret_fields).filter_map(|value| python::to_text(&value).ok());
        let mut spellings: Vec<String> = texts.flat_map(|text| spellings(text.trim())).collect();
        spellings.sort_by_key(|spelling| Reverse(spelling.len()));
        spellings.dedup();
        Self { spellings, seal_prefix: None }
    }

    /// Enables seals, which are valid only in `run`.
    pub(crate) fn sealing(self, run: RunId) -> Self {
        Self { seal_prefix: Some(format!("{MASK}sealed:{run}:")), ..self }
    }

    #[cfg(feature = "http")]
    pub(crate) fn spellings(&self) -> &[String] {
        &self.spellings
    }

    fn occur_in_text(&self, text: &str) -> bool {
        self.spellings.iter().any(|secret| text.contains(secret.as_str()))
    }

    /// Returns the secrets that are integers, as the settings of a device can be.
    fn numbers(&self) -> Vec<i64> {
        self.spellings
            .iter()
            .filter(|secret| !secret.starts_with('0'))
            .filter_map(|secret| secret.parse().ok())
            .collect()
    }

    /// Returns whether a text, a key or a number in `value` has a secret.
    pub(crate) fn occur_in(&self, value: &Value) -> bool {
        !self.spellings.is_empty() && contains(value, &|text| self.occur_in_text(text), &self.numbers())
    }

    pub(crate) fn mask_text(&self, text: &str) -> String {
        self.spellings.iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), MASK))
    }

    pub(crate) fn mask(&self, value: Value) -> Value {
        if !self.occur_in(&value) {
            return value;
        }
        let masks: Vec<_> =
            self.numbers().into_iter().map(|number| (Value::Int(number), Value::from(MASK))).collect();
        rewrite(&value, &|text| self.mask_text(text), &masks)
    }

    /// Replaces the secrets in `value` with their seals.
    ///
    /// # Errors
    /// Code `pipeline.untracked` if it has a secret and seals are not enabled: later stages would not hide the copy.
    pub(crate) fn seal(&self, value: Value) -> Result<Value> {
        if !self.occur_in(&value) {
            return Ok(value);
        }
        let Some(prefix) = &self.seal_prefix else {
            let message =
                "the stage copies a secret, which the translation by an earlier release cannot hide";
            return Err(Error::invalid("pipeline.untracked", message)
                .with_hint("convert or register the pipeline again"));
        };
        let seals = self.text_seals(prefix);
        let seal = |text: &str| {
            seals.iter().fold(text.to_owned(), |text, (secret, seal)| text.replace(*secret, seal))
        };
        Ok(rewrite(&value, &seal, &self.number_seals(prefix)))
    }

    /// Replaces the seals in `value` with their secrets.
    ///
    /// # Errors
    /// Code `pipeline.template.env` if a variable no longer has the value that was sealed.
    pub(crate) fn unseal(&self, value: Value) -> Result<Value> {
        let Some(prefix) = &self.seal_prefix else { return Ok(value) };
        let has_seal = |value: &Value| contains(value, &|text| text.contains(prefix.as_str()), &[]);
        if !has_seal(&value) {
            return Ok(value);
        }
        let seals = self.text_seals(prefix);
        let unseal = |text: &str| {
            seals.iter().rfold(text.to_owned(), |text, (secret, seal)| text.replace(seal.as_str(), secret))
        };
        let numbers: Vec<_> =
            self.number_seals(prefix).into_iter().map(|(number, seal)| (seal, number)).collect();
        let value = rewrite(&value, &unseal, &numbers);
        if has_seal(&value) {
            let message = "a secret variable has changed or is not set since an earlier stage read it";
            return Err(Error::missing("pipeline.template.env", message).with_hint("start a new run"));
        }
        Ok(value)
    }

    fn text_seals(&self, prefix: &str) -> Vec<(&str, String)> {
        self.spellings.iter().map(|secret| (secret.as_str(), seal_of(prefix, secret.as_bytes()))).collect()
    }

    fn number_seals(&self, prefix: &str) -> Vec<(Value, Value)> {
        let pair = |number: i64| (Value::Int(number), Value::from(seal_of(prefix, &number.to_le_bytes())));
        self.numbers().into_iter().map(pair).collect()
    }

    /// Masks a message, which may quote a long text only up to the middle of a secret.
    fn mask_message(&self, message: &str) -> String {
        let message = self.mask_text(message);
        let starts = self
            .spellings
            .iter()
            .flat_map(|secret| (MIN_SECRET_BYTES..secret.len()).filter_map(|end| secret.get(..end)));
        let before = starts.filter_map(|start| message.strip_suffix(start)).min_by_key(|before| before.len());
        before.map(|before| format!("{before}{MASK}")).unwrap_or(message)
    }

    /// Masks `error`. One that contains a secret loses its causes, which cannot be changed.
    pub(crate) fn mask_error(&self, error: Error) -> Error {
        // A long value is cut at an ellipsis, which may leave the start of a secret.
        let parts: Vec<_> =
            self.mask_text(error.message()).split('…').map(|part| self.mask_message(part)).collect();
        let message = parts.join("…");
        if message == error.message() && !self.occur_in_text(&format!("{error:?}")) {
            return error;
        }
        let mut masked = Error::new(error.kind(), error.code().to_owned(), message);
        if let Some(place) = error.place() {
            masked = masked.at(self.mask_text(place));
        }
        if let Some(hint) = error.hint() {
            masked = masked.with_hint(self.mask_text(hint));
        }
        masked.with_retry(error.retry())
    }

    /// Runs `work`, and reports the warnings of its conditions and comparisons without the secrets.
    pub(crate) fn reporting<T>(&self, cx: &Context, work: impl FnOnce() -> T) -> T {
        let mut warnings = DataWarnings::default();
        let result = warnings.collect(work);
        warnings.report(cx, |example| self.mask_error(example));
        result
    }
}

/// Returns whether the variable `name` is a URL, of which only the credentials are secret.
pub(crate) fn is_url_variable(name: &str) -> bool {
    ["DSN", "URI", "URL"].iter().any(|end| name.to_ascii_uppercase().ends_with(end))
        && !is_sensitive_name(name)
}

/// Returns the secrets in the `value` of the variable `name`.
pub(crate) fn secrets_of(name: &str, value: Value) -> Vec<Value> {
    if !is_url_variable(name) {
        return vec![value];
    }
    let Some(url) = value.as_str().and_then(|text| Url::parse(text).ok()) else { return Vec::new() };
    let parameters = url.query_pairs().filter(|(name, _)| is_secret_name(name));
    parameters
        .map(|(_, secret)| Value::from(secret.into_owned()))
        .chain(url.password().map(Value::from))
        .collect()
}

fn seal_of(prefix: &str, secret: &[u8]) -> String {
    let hash = blake3::hash(&[prefix.as_bytes(), secret].concat()).to_hex();
    format!("{prefix}{}", &hash[..16])
}

/// Returns whether `value` has one of `numbers`, or a text or key that `matches`.
fn contains(value: &Value, matches: &dyn Fn(&str) -> bool, numbers: &[i64]) -> bool {
    match value {
        Value::Int(number) => numbers.contains(number),
        Value::Str(text) => matches(text.as_str()),
        Value::List(items) => items.iter().any(|item| contains(item, matches, numbers)),
        Value::Map(map) => {
            map.iter().any(|(key, item)| matches(key.as_str()) || contains(item, matches, numbers))
        }
        _ => false,
    }
}

/// Copies `value`. The first value of each of `swaps` becomes the second, and other texts and keys pass through `edit`.
fn rewrite(value: &Value, edit: &dyn Fn(&str) -> String, swaps: &[(Value, Value)]) -> Value {
    if let Some((_, new)) = swaps.iter().find(|(old, _)| old == value) {
        return new.clone();
    }
    // Templates must still find the field `password` if that word is also the password.
    let is_field = |key: &Text| {
        key.len() <= MAX_FIELD_BYTES && key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
    };
    let edit_key = |key: &Text| if is_field(key) { key.clone() } else { Text::from(edit(key.as_str())) };
    match value {
        Value::Str(text) => edit(text.as_str()).into(),
        Value::List(items) => items.iter().map(|item| rewrite(item, edit, swaps)).collect(),
        Value::Map(map) => {
            map.iter().map(|(key, item)| (edit_key(key), rewrite(item, edit, swaps))).collect::<Map>().into()
        }
        other => other.clone(),
    }
}

/// Returns `secret`, and if it is a map or the JSON of one, the fields that are named like a secret.
fn with_secret_fields(secret: Value) -> Vec<Value> {
    let parsed = secret.as_str().and_then(python::parse_json);
    let mut all = Vec::new();
    let mut pending = vec![parsed.as_ref().unwrap_or(&secret)];
    while let Some(value) = pending.pop() {
        for (name, field) in value.as_map().into_iter().flatten() {
            all.extend(is_secret_name(name).then(|| field.clone()));
            pending.push(field);
        }
    }
    all.push(secret);
    all
}

/// Returns the usual spellings of `secret`, and those that the stages of a pipeline can give it.
fn spellings(secret: &str) -> Vec<String> {
    if secret.len() < MIN_SECRET_BYTES {
        return Vec::new();
    }

    let mut all = secrets::spellings(secret);
    // A `router` that ignores case outputs this.
    all.push(secret.to_lowercase());
    let quoted = python::quote(secret);
    all.push(quoted[1..quoted.len() - 1].to_owned());
    for start in ["http://host/", "http://host/?"] {
        let url = Url::parse(&format!("{start}{secret}")).ok();
        all.extend(url.and_then(|url| url.as_str().strip_prefix(start).map(str::to_owned)));
    }

    // A URL loses its dot segments.
    all.retain(|spelling| spelling.len() >= MIN_SECRET_BYTES);
    all
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
    use kailash_core::value;

    use super::*;

    #[test]
    fn secret_is_masked_in_each_spelling() {
        let secrets = StageSecrets::new([value!("a b/c\"d\n"), value!("true")].into_iter());
        let record = value!({"a b/c\"d": ["/a%20b/c%22d?k=a+b%2Fc%22d", "a b/c\\\"d", "true"]});
        assert_eq!(secrets.mask(record), value!({"***": ["/***?k=***", "***", "true"]}));
        let error = secrets.mask_error(Error::invalid("http.url", "no a b/c\"d").at("/a%20b/c%22d"));
        assert_eq!(error.to_string(), "/***: no ***");
        assert_eq!(secrets.mask_error(Error::invalid("llm.server", "no a%20b%2F")).message(), "no ***");
    }

    #[test]
    fn secret_is_masked_in_base64_and_as_a_field_of_credentials() {
        let secrets = StageSecrets::new(
            [value!(r#"{"user": "ada-lovelace", "password": "hunter2-4711"}"#)].into_iter(),
        );
        assert_eq!(secrets.mask_text("ada-lovelace:hunter2-4711"), "ada-lovelace:***");
        for user in ["a", "ab", "abc"] {
            assert!(secrets.occur_in_text(&BASE64.encode(format!("{user}:hunter2-4711"))), "{user}");
        }
    }

    #[test]
    fn only_the_credentials_of_a_url_are_secret() {
        let url = value!("https://ada:Hunter2@shop/?token=hunter3&q=pencils");
        let secrets = StageSecrets::new(secrets_of("SHOP_URL", url.clone()).into_iter());
        assert_eq!(secrets.mask(url), value!("https://ada:***@shop/?token=***&q=pencils"));
        assert_eq!(secrets.mask_text("hunter2"), "***");
    }

    #[test]
    fn seal_opens_only_in_its_run_and_with_its_secret() {
        let run = RunId::generate();
        let secrets = StageSecrets::new([value!("hunter2"), value!(12_345_678)].into_iter()).sealing(run);
        let record = value!({"hunter2": ["a hunter2", 12_345_678, "12345678"]});
        let sealed = secrets.seal(record.clone()).unwrap();
        assert!(!secrets.occur_in(&sealed));
        assert_eq!(secrets.unseal(sealed.clone()).unwrap(), record);
        assert_eq!(secrets.sealing(RunId::generate()).unseal(sealed.clone()).unwrap(), sealed);
        let rotated = StageSecrets::new([value!("hunter3")].into_iter()).sealing(run);
        assert_eq!(rotated.unseal(sealed).unwrap_err().code(), "pipeline.template.env");
    }

    #[test]
    fn copy_of_a_secret_is_refused_without_seals() {
        let secrets = StageSecrets::new([value!("hunter2")].into_iter());
        assert_eq!(secrets.seal(value!(["a hunter2"])).unwrap_err().code(), "pipeline.untracked");
        assert_eq!(secrets.seal(value!(["a ***"])).unwrap(), value!(["a ***"]));
    }
}
