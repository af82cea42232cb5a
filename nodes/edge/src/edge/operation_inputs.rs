//! The named inputs of an operation, validated when the operation reads them.

use std::time::Duration;

use kailash_core::{
    Error, Result, Text, Value,
    node::{Inputs, MAIN_PORT, Ports},
    reading::as_number,
};
use kailash_nodes_kit::{output_form::OutputForm, seconds::seconds};

/// The error codes with which a node type rejects its inputs.
#[derive(Clone, Copy)]
pub(super) struct InputErrorCodes {
    pub(super) unknown_operation: &'static str,
    pub(super) missing: &'static str,
    pub(super) not_finite: &'static str,
    pub(super) not_integer: &'static str,
    pub(super) not_names: &'static str,
}

impl InputErrorCodes {
    /// Uses the code `operation` for an unknown operation, and `input` for all other errors.
    pub(super) const fn new(operation: &'static str, input: &'static str) -> Self {
        Self {
            unknown_operation: operation,
            missing: input,
            not_finite: input,
            not_integer: input,
            not_names: input,
        }
    }
}

/// The inputs of an operation. Null counts as omitted. All validation errors are of kind `Invalid`.
///
/// The runtime has already checked each value against the kind of its port.
#[derive(Clone)]
pub(super) struct OperationInputs {
    pub(super) operation: Text,
    /// The output format.
    pub(super) form: OutputForm,
    codes: &'static InputErrorCodes,
    ports: Ports,
    inputs: Inputs,
}

impl OperationInputs {
    /// Wraps the inputs of a node with these ports. The first input must be `operation`.
    pub(super) fn new(
        ports: &Ports,
        form: OutputForm,
        codes: &'static InputErrorCodes,
        mut inputs: Inputs,
    ) -> Result<Self> {
        Ok(Self { operation: inputs.text(MAIN_PORT)?, form, codes, ports: ports.clone(), inputs })
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.inputs.get(self.ports.input(name)?).filter(|value| !value.is_null())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).and_then(Value::as_str)
    }

    pub(super) fn required_text(&self, name: &str, hint: &str) -> Result<&str> {
        self.text(name).ok_or_else(|| self.missing_input(name, hint))
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.get(name).and_then(Value::as_bool)
    }

    /// Returns a boolean input that defaults to true.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        self.flag(name).unwrap_or(true)
    }

    /// Returns an optional number, which may be infinite or NaN.
    pub(super) fn number(&self, name: &str) -> Option<f64> {
        self.get(name).and_then(as_number).and_then(|number| number.as_f64())
    }

    /// Returns an optional finite number.
    pub(super) fn finite_number(&self, name: &str) -> Result<Option<f64>> {
        match self.number(name) {
            Some(number) if !number.is_finite() => {
                let message = format!("{number} is not a finite number");
                Err(Error::invalid(self.codes.not_finite, message).at(name).with_hint("use a finite number"))
            }
            number => Ok(number),
        }
    }

    /// Returns a required finite number.
    pub(super) fn required_number(&self, name: &str) -> Result<f64> {
        self.finite_number(name)?.ok_or_else(|| self.missing_input(name, "set it to a number"))
    }

    /// Returns a non-negative integer. An omitted input is rejected like any other value that is not one.
    pub(super) fn integer<T: TryFrom<u64>>(&self, name: &str) -> Result<T> {
        self.get(name).and_then(Value::as_u64).and_then(|number| T::try_from(number).ok()).ok_or_else(|| {
            let message = format!("`{name}` must be a non-negative integer");
            Error::invalid(self.codes.not_integer, message).at(name).with_hint("use a value such as 10")
        })
    }

    /// Like [`Self::integer`], but reports an omitted input as missing.
    pub(super) fn required_integer<T: TryFrom<u64>>(&self, name: &str) -> Result<T> {
        match self.get(name) {
            Some(_) => self.integer(name),
            None => Err(self.missing_input(name, "set it to an integer")),
        }
    }

    /// Returns a positive duration that is specified in seconds, capped at one year.
    pub(super) fn seconds(&self, name: &str) -> Result<Duration> {
        self.duration(name, 1.0)
    }

    /// Returns a positive duration that is specified in minutes, capped at one year.
    pub(super) fn minutes(&self, name: &str) -> Result<Duration> {
        self.duration(name, 60.0)
    }

    /// Returns the names in a list input, or an empty list if it is omitted.
    pub(super) fn names(&self, name: &str) -> Result<Vec<&str>> {
        let items = self.get(name).and_then(Value::as_list).into_iter().flatten();
        let names = items.map(|item| {
            item.as_str().ok_or_else(|| {
                let message = format!("the items of `{name}` must be text, not {}", item.kind());
                Error::invalid(self.codes.not_names, message).at(name).with_hint("use a list of names")
            })
        });
        names.collect()
    }

    /// Returns the error for an omitted input that the operation requires.
    pub(super) fn missing_input(&self, name: &str, hint: &str) -> Error {
        let message = format!("operation `{}` needs `{name}`", self.operation);
        Error::invalid(self.codes.missing, message).at(name).with_hint(hint)
    }

    fn duration(&self, name: &str, seconds_per_unit: f64) -> Result<Duration> {
        seconds(self.number(name).unwrap_or_default() * seconds_per_unit)
            .map_err(|error| error.at(name).with_hint("use a number greater than 0"))
    }
}

/// Converts a duration to microseconds.
pub(super) fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}
