//! Halts: the values of the output `control` that make the following stages skip their work.

use std::sync::LazyLock;

use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value, from_value, to_value, value};
use serde::{Deserialize, Serialize};

/// FlowMason's name for the failure of a component.
pub(crate) const COMPONENT_ERROR: &str = "ComponentExecutionError";

/// The text before the halt in the message of [`Halt::into_break`].
const BREAK_PREFIX: &str = "the loop ends early with ";

/// The output of a stage that did not run.
pub(crate) fn skipped_record() -> Value {
    static RECORD: LazyLock<Value> = LazyLock::new(|| value!({"skipped": true, "reason": "control_flow"}));
    RECORD.clone()
}

/// The reason why stages do not run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "halt", rename_all = "snake_case")]
pub(crate) enum Halt {
    /// The enclosing block was not entered.
    Bypass,
    /// A `return` stage ends its pipeline.
    Return {
        #[serde(default)]
        value: Value,
    },
    /// A stage failed, and an enclosing stage decides what follows.
    Error(StageFailure),
}

impl Halt {
    /// Parses a value of the output `control`.
    pub(crate) fn parse(control: Option<&Value>) -> Result<Option<Self>> {
        control.filter(|control| !control.is_null()).map(from_value).transpose()
    }

    /// Returns whether `control` is the halt of a failed stage.
    pub(crate) fn is_error(control: &Value) -> bool {
        control.get("halt").and_then(Value::as_str) == Some("error")
    }

    /// Returns the value for the output `control`.
    pub(crate) fn to_control(&self) -> Result<Value> {
        to_value(self)
    }

    /// Converts the halt to an error, because only a failed item ends a `ForEach` before its last item.
    pub(crate) fn into_break(self) -> Error {
        match self.to_control().and_then(|control| control.to_json()) {
            // Messages lose the passwords of URLs. With escaped slashes, the JSON contains no URL.
            Ok(json) => Error::node("pipeline.break", format!("{BREAK_PREFIX}{}", json.replace('/', "\\/")))
                .with_retry(Retry::Never),
            Err(error) => error,
        }
    }

    /// Recovers the halt from the `error` output of a `PipelineLoop`. Any other failure is returned as an error.
    pub(crate) fn from_break(error: &Value) -> Result<Self> {
        #[derive(Deserialize)]
        struct ScopeFailure {
            kind: ErrorKind,
            code: String,
            message: String,
            node: String,
        }
        let ScopeFailure { kind, code, message, node } = from_value(error)?;
        match message.split_once(BREAK_PREFIX).filter(|_| code == "pipeline.break") {
            Some((_, json)) => from_value(&Value::from_json(json)?),
            None => {
                Err(Error::new(kind, code, format!("`{node}` failed: {message}")).with_retry(Retry::Never))
            }
        }
    }
}

/// The error of a stage, as a value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StageFailure {
    /// The node of the stage.
    pub(crate) stage: Text,
    /// The name that `catch_error_types` lists.
    pub(crate) error_type: Text,
    pub(crate) kind: ErrorKind,
    pub(crate) code: String,
    pub(crate) message: String,
}

impl StageFailure {
    pub(crate) fn new(stage: &Text, error: &Error) -> Self {
        let code = error.code();
        let mapping_codes = ["pipeline.template", "pipeline.setting"];
        let error_type = match code {
            "node.timeout" | "http.timeout" => "TimeoutExecutionError",
            _ if mapping_codes.iter().any(|prefix| code.starts_with(prefix)) => "MappingExecutionError",
            _ => COMPONENT_ERROR,
        };
        Self {
            stage: stage.clone(),
            error_type: error_type.into(),
            kind: error.kind(),
            code: code.to_owned(),
            message: error.to_string(),
        }
    }

    /// Returns the message with the name of the stage.
    pub(crate) fn describe(&self) -> String {
        format!("stage `{}` failed: {}", self.stage, self.message)
    }

    /// Returns the error that fails the run.
    pub(crate) fn into_error(self) -> Error {
        let message = self.describe();
        Error::new(self.kind, self.code, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halt_survives_a_break_unchanged() {
        let returned = value!({"url": "postgres://ada:secret@db/shop", "path": "a\\/b", "n": [1, 2.5, null]});
        let failure = StageFailure::new(&"ask".into(), &Error::invalid("pipeline.template", "no `x`"));
        assert_eq!(failure.error_type, "MappingExecutionError");
        for halt in
            [Halt::Return { value: returned }, Halt::Return { value: Value::Null }, Halt::Error(failure)]
        {
            let error = halt.clone().into_break().at("item 3");
            let output = value!({"kind": "node", "code": (error.code()), "message": (error.to_string()), "node": "each"});
            assert_eq!(Halt::from_break(&output).unwrap(), halt);
        }
    }

    #[test]
    fn other_failure_of_a_loop_stays_an_error() {
        let output =
            value!({"kind": "limit", "code": "value.memory", "message": "too large", "node": "each[2]/a"});
        let error = Halt::from_break(&output).unwrap_err();
        assert_eq!((error.code(), error.message()), ("value.memory", "`each[2]/a` failed: too large"));
    }
}
