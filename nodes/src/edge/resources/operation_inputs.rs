//! The named inputs of the resource nodes, validated when an operation reads them.

use std::time::Duration;

use kailash_core::{
    Error, Result, Text, Value,
    comparison::as_number,
    from_value,
    node::{Inputs, Ports},
};
use kailash_edge::{monitor::LOCAL, resources::ResourceKey};
use serde::de::DeserializeOwned;

use crate::{sdk::OutputForm, seconds::seconds};

/// The inputs of an operation. All validation errors are of kind `Invalid`.
#[derive(Clone)]
pub(super) struct OperationInputs {
    pub(super) operation: Text,
    /// The output format.
    pub(super) form: OutputForm,
    ports: Ports,
    inputs: Inputs,
}

impl OperationInputs {
    /// Wraps the inputs of a node with these ports. The first input must be `operation`.
    pub(super) fn parse(ports: &Ports, form: OutputForm, mut inputs: Inputs) -> Result<Self> {
        Ok(Self { operation: inputs.text(0)?, form, ports: ports.clone(), inputs })
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.inputs.get(self.ports.input(name)?).filter(|value| !value.is_null())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).and_then(Value::as_str)
    }

    /// Returns a boolean input, which defaults to true.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        self.get(name).and_then(Value::as_bool).unwrap_or(true)
    }

    /// Returns the key of the resource that the operation applies to.
    pub(super) fn key(&self) -> Result<ResourceKey> {
        let resource = self
            .text("resource_type")
            .ok_or_else(|| self.missing_input("resource_type", "name the resource, such as cpu"))?;
        Ok(ResourceKey::new(self.text("edge_node").unwrap_or(LOCAL), resource)?)
    }

    /// Returns whether `key` matches the `edge_node` and `resource_type` filters. An omitted filter matches everything.
    pub(super) fn includes(&self, key: &ResourceKey) -> bool {
        self.text("edge_node").is_none_or(|name| name == key.edge_node())
            && self.text("resource_type").is_none_or(|name| name == key.resource_type())
    }

    /// Returns an optional finite number.
    pub(super) fn number(&self, name: &str) -> Result<Option<f64>> {
        match self.get(name).and_then(as_number).and_then(|number| number.as_f64()) {
            Some(number) if !number.is_finite() => {
                let message = format!("{number} is not a finite number");
                Err(Error::invalid("resources.number", message).at(name).with_hint("use a finite number"))
            }
            number => Ok(number),
        }
    }

    /// Returns a required finite number.
    pub(super) fn required_number(&self, name: &str) -> Result<f64> {
        self.number(name)?.ok_or_else(|| self.missing_input(name, "set it to a number"))
    }

    /// Returns a required non-negative integer.
    pub(super) fn required_integer<T: TryFrom<u64>>(&self, name: &str) -> Result<T> {
        let value = self.get(name).ok_or_else(|| self.missing_input(name, "set it to an integer"))?;
        value.as_u64().and_then(|number| T::try_from(number).ok()).ok_or_else(|| {
            let message = format!("`{name}` must be a non-negative integer");
            Error::invalid("resources.number", message).at(name).with_hint("use a value such as 60")
        })
    }

    /// Returns a required interval, specified in seconds.
    pub(super) fn interval(&self, name: &str) -> Result<Duration> {
        seconds(self.required_number(name)?)
            .map_err(|error| error.at(name).with_hint("use a number greater than 0"))
    }

    /// Parses an optional input that must be one of the `allowed` names.
    pub(super) fn choice<T: DeserializeOwned>(&self, name: &str, allowed: &str) -> Result<Option<T>> {
        self.text(name).map(|chosen| parse_choice(name, chosen, allowed)).transpose()
    }

    /// Parses a list input whose items must be among the `allowed` names.
    pub(super) fn choices<T: DeserializeOwned>(&self, name: &str, allowed: &str) -> Result<Vec<T>> {
        self.names(name)?.into_iter().map(|chosen| parse_choice(name, chosen, allowed)).collect()
    }

    /// Returns the names in a list input, or an empty list if it is omitted.
    pub(super) fn names(&self, name: &str) -> Result<Vec<&str>> {
        let items = self.get(name).and_then(Value::as_list).into_iter().flatten();
        let names = items.map(|item| {
            item.as_str().ok_or_else(|| {
                let message = format!("the items of `{name}` must be text, not {}", item.kind());
                Error::invalid("resources.names", message).at(name).with_hint("use a list of names")
            })
        });
        names.collect()
    }

    pub(super) fn missing_input(&self, name: &str, hint: &str) -> Error {
        let message = format!("operation `{}` needs `{name}`", self.operation);
        Error::invalid("resources.input", message).at(name).with_hint(hint)
    }
}

fn parse_choice<T: DeserializeOwned>(name: &str, chosen: &str, allowed: &str) -> Result<T> {
    // Horizons also accept a `_term` suffix, as in `short_term`.
    let plain = chosen.strip_suffix("_term").unwrap_or(chosen);
    from_value(&plain.into()).map_err(|_| {
        let message = format!("unknown value `{chosen}` for `{name}`");
        Error::invalid("resources.choice", message).at(name).with_hint(format!("one of: {allowed}"))
    })
}
