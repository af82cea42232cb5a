//! Finds and masks the secrets of a pipeline by their values, wherever its templates have put them.

use std::cmp::Reverse;

use kailash_core::{Error, Map, Text, Value, secrets::MASK};
use url::{Url, form_urlencoded};

use super::template::python;

/// The entry of a node's `context` that lists the secret variables of earlier stages, whose records may contain them.
pub(super) const EARLIER_VARIABLES: &str = "earlier_env";

/// A shorter value, such as `true`, occurs in data by chance.
const MIN_SECRET_BYTES: usize = 6;

/// The spellings of the secrets that a stage can meet. The longest comes first, because it may contain another.
#[derive(Clone, Default)]
pub(super) struct StageSecrets(Vec<String>);

impl StageSecrets {
    pub(super) fn new(values: impl Iterator<Item = Value>) -> Self {
        let texts = values.filter_map(|value| python::to_text(&value).ok());
        let mut all: Vec<String> = texts.flat_map(|text| spellings(text.trim())).collect();
        all.sort_by_key(|spelling| Reverse(spelling.len()));
        all.dedup();
        Self(all)
    }

    #[cfg(feature = "http")]
    pub(super) fn spellings(&self) -> &[String] {
        &self.0
    }

    /// Returns whether `text` contains a secret.
    pub(super) fn occur_in_text(&self, text: &str) -> bool {
        self.0.iter().any(|secret| text.contains(secret.as_str()))
    }

    /// Returns whether a text or a key in `value` contains a secret.
    pub(super) fn occur_in(&self, value: &Value) -> bool {
        match value {
            _ if self.0.is_empty() => false,
            Value::Str(text) => self.occur_in_text(text),
            Value::List(items) => items.iter().any(|item| self.occur_in(item)),
            Value::Map(map) => map.iter().any(|(key, item)| self.occur_in_text(key) || self.occur_in(item)),
            _ => false,
        }
    }

    pub(super) fn mask_text(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), MASK))
    }

    pub(super) fn mask(&self, value: Value) -> Value {
        if self.occur_in(&value) { self.masked_copy(&value) } else { value }
    }

    fn masked_copy(&self, value: &Value) -> Value {
        match value {
            Value::Str(text) => self.mask_text(text).into(),
            Value::List(items) => items.iter().map(|item| self.masked_copy(item)).collect(),
            Value::Map(map) => {
                let entries =
                    map.iter().map(|(key, item)| (Text::from(self.mask_text(key)), self.masked_copy(item)));
                entries.collect::<Map>().into()
            }
            other => other.clone(),
        }
    }

    /// Masks `error`. One that contains a secret loses its causes, which cannot be changed.
    pub(super) fn mask_error(&self, error: Error) -> Error {
        if self.0.is_empty() || !self.occur_in_text(&format!("{error:?}")) {
            return error;
        }
        let mut masked = Error::new(error.kind(), error.code().to_owned(), self.mask_text(error.message()));
        if let Some(place) = error.place() {
            masked = masked.at(self.mask_text(place));
        }
        if let Some(hint) = error.hint() {
            masked = masked.with_hint(self.mask_text(hint));
        }
        masked.with_retry(error.retry())
    }
}

/// Returns `secret` as it is written in plain text, in quotes, and in the parts of a URL.
fn spellings(secret: &str) -> Vec<String> {
    if secret.len() < MIN_SECRET_BYTES {
        return Vec::new();
    }
    let form: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
    let mut all = vec![secret.to_owned(), form.replace('+', "%20"), form];
    for quoted in [python::quote(secret), serde_json::Value::from(secret).to_string()] {
        all.push(quoted[1..quoted.len() - 1].to_owned());
    }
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
    use kailash_core::value;

    use super::*;

    #[test]
    fn secret_is_masked_in_each_spelling() {
        let secrets = StageSecrets::new([value!("a b/c\"d\n"), value!("true")].into_iter());
        let record = value!({"a b/c\"d": ["/a%20b/c%22d?k=a+b%2Fc%22d", "a b/c\\\"d", "true"]});
        assert_eq!(secrets.mask(record), value!({"***": ["/***?k=***", "***", "true"]}));
        let error = secrets.mask_error(Error::invalid("http.url", "no a b/c\"d").at("/a%20b/c%22d"));
        assert_eq!(error.to_string(), "/***: no ***");
    }
}
