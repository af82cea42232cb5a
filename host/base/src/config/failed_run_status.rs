//! The values of `http.failed_run_status`.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Unexpected, Visitor},
};

/// How a host chooses the HTTP status of a run that started and did not complete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailedRunStatus {
    /// `by_kind`: the status follows from the kind of the error, so a file that a node cannot find is a 404.
    #[default]
    ByKind,
    /// `500`: every failure of a node is a 500, or a 422 if its code is `input.rejected`. Every other 4xx status means
    /// that the host refused the request.
    ServerError,
}

impl Serialize for FailedRunStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::ByKind => serializer.serialize_str("by_kind"),
            Self::ServerError => serializer.serialize_u16(500),
        }
    }
}

impl<'de> Deserialize<'de> for FailedRunStatus {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FailedRunStatusVisitor)
    }
}

/// Accepts 500 both as an integer and as a string.
struct FailedRunStatusVisitor;

impl Visitor<'_> for FailedRunStatusVisitor {
    type Value = FailedRunStatus;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"by_kind\" or 500")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<FailedRunStatus, E> {
        match text {
            "by_kind" => Ok(FailedRunStatus::ByKind),
            "500" => Ok(FailedRunStatus::ServerError),
            _ => Err(E::invalid_value(Unexpected::Str(text), &self)),
        }
    }

    fn visit_i64<E: Error>(self, status: i64) -> Result<FailedRunStatus, E> {
        match status {
            500 => Ok(FailedRunStatus::ServerError),
            _ => Err(E::invalid_value(Unexpected::Signed(status), &self)),
        }
    }

    fn visit_u64<E: Error>(self, status: u64) -> Result<FailedRunStatus, E> {
        match status {
            500 => Ok(FailedRunStatus::ServerError),
            _ => Err(E::invalid_value(Unexpected::Unsigned(status), &self)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Layers};

    fn status(layers: kailash_core::Result<Layers>) -> FailedRunStatus {
        layers.unwrap().config().unwrap().http.failed_run_status
    }

    #[test]
    fn every_layer_accepts_the_integer_and_the_string() {
        for (value, expected) in [
            ("500", FailedRunStatus::ServerError),
            ("\"500\"", FailedRunStatus::ServerError),
            ("\"by_kind\"", FailedRunStatus::ByKind),
        ] {
            assert_eq!(status(Layers::new().text(&format!("[http]\nfailed_run_status = {value}"))), expected);
            let setting = format!("http.failed_run_status={value}");
            assert_eq!(status(Layers::new().settings([setting.as_str()])), expected);
            let variable = ("KAILASH_HTTP__FAILED_RUN_STATUS".to_owned(), value.to_owned());
            assert_eq!(status(Layers::new().variables([variable])), expected);
        }
        assert_eq!(status(Ok(Layers::new())), FailedRunStatus::ByKind);
    }

    #[test]
    fn printed_config_reads_back() {
        let config = Layers::new().settings(["http.failed_run_status=500"]).unwrap().config().unwrap();
        let text = toml::to_string(&config).unwrap();
        assert!(text.contains("failed_run_status = 500\n"), "{text}");
        assert_eq!(toml::from_str::<Config>(&text).unwrap(), config);
    }

    #[test]
    fn other_values_are_rejected_with_the_allowed_ones() {
        for value in ["503", "-500", "500.0", "true", "bykind"] {
            let setting = format!("http.failed_run_status={value}");
            let error = Layers::new().settings([setting.as_str()]).unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.invalid", Some("http.failed_run_status")));
            assert!(error.message().contains("\"by_kind\" or 500"), "{error}");
        }
    }
}
