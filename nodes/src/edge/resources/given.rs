//! The inputs by name, checked when an operation needs them.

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

/// The inputs of an operation. What is wrong with them is of kind `Invalid`.
#[derive(Clone)]
pub(super) struct Given {
    pub(super) operation: Text,
    /// Which form the outputs have.
    pub(super) form: OutputForm,
    ports: Ports,
    inputs: Inputs,
}

impl Given {
    /// The inputs of a node with these ports, the first of which is `operation`.
    pub(super) fn read(ports: &Ports, form: OutputForm, mut inputs: Inputs) -> Result<Self> {
        Ok(Self { operation: inputs.text(0)?, form, ports: ports.clone(), inputs })
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.inputs.get(self.ports.input(name)?).filter(|value| !value.is_null())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).and_then(Value::as_str)
    }

    /// Whether something is to be told, which is so unless the input says no.
    pub(super) fn wants(&self, name: &str) -> bool {
        self.get(name).and_then(Value::as_bool).unwrap_or(true)
    }

    /// The resource that an operation is about.
    pub(super) fn key(&self) -> Result<ResourceKey> {
        let resource = self
            .text("resource_type")
            .ok_or_else(|| self.lacks("resource_type", "name the resource, such as cpu"))?;
        Ok(ResourceKey::new(self.text("edge_node").unwrap_or(LOCAL), resource)?)
    }

    /// Whether `key` is among those that were asked for: all, but for what is named.
    pub(super) fn includes(&self, key: &ResourceKey) -> bool {
        self.text("edge_node").is_none_or(|name| name == key.edge_node())
            && self.text("resource_type").is_none_or(|name| name == key.resource_type())
    }

    /// The number, if there is one.
    pub(super) fn number(&self, name: &str) -> Result<Option<f64>> {
        match self.get(name).and_then(as_number).and_then(|number| number.as_f64()) {
            Some(number) if !number.is_finite() => {
                let message = format!("{number} is no amount");
                Err(Error::invalid("resources.number", message).at(name).with_hint("give a finite number"))
            }
            number => Ok(number),
        }
    }

    /// The number, which the operation needs.
    pub(super) fn needed(&self, name: &str) -> Result<f64> {
        self.number(name)?.ok_or_else(|| self.lacks(name, "give a number"))
    }

    /// The whole number, which the operation needs.
    pub(super) fn whole<T: TryFrom<u64>>(&self, name: &str) -> Result<T> {
        let given = self.get(name).ok_or_else(|| self.lacks(name, "give a whole number"))?;
        given.as_u64().and_then(|number| T::try_from(number).ok()).ok_or_else(|| {
            let message = format!("`{name}` must be a whole number that is not negative");
            Error::invalid("resources.number", message).at(name).with_hint("such as 60")
        })
    }

    /// How often something is to be done.
    pub(super) fn interval(&self, name: &str) -> Result<Duration> {
        seconds(self.needed(name)?).map_err(|error| error.at(name).with_hint("give a number above 0"))
    }

    /// One of the names that are `known`, if one is given.
    pub(super) fn choice<T: DeserializeOwned>(&self, name: &str, known: &str) -> Result<Option<T>> {
        self.text(name).map(|chosen| choose(name, chosen, known)).transpose()
    }

    /// Several of the names that are `known`.
    pub(super) fn choices<T: DeserializeOwned>(&self, name: &str, known: &str) -> Result<Vec<T>> {
        self.names(name)?.into_iter().map(|chosen| choose(name, chosen, known)).collect()
    }

    /// The names in a list, none if it is not given.
    pub(super) fn names(&self, name: &str) -> Result<Vec<&str>> {
        let items = self.get(name).and_then(Value::as_list).into_iter().flatten();
        let names = items.map(|item| {
            item.as_str().ok_or_else(|| {
                let message = format!("`{name}` lists names, not {}", item.kind());
                Error::invalid("resources.names", message).at(name).with_hint("give a list of texts")
            })
        });
        names.collect()
    }

    pub(super) fn lacks(&self, name: &str, hint: &str) -> Error {
        let message = format!("operation `{}` needs `{name}`", self.operation);
        Error::invalid("resources.input", message).at(name).with_hint(hint)
    }
}

fn choose<T: DeserializeOwned>(name: &str, chosen: &str, known: &str) -> Result<T> {
    // Horizons are also called `short_term` and so on.
    let plain = chosen.strip_suffix("_term").unwrap_or(chosen);
    from_value(&plain.into()).map_err(|_| {
        let message = format!("`{name}` knows no `{chosen}`");
        Error::invalid("resources.choice", message).at(name).with_hint(format!("one of: {known}"))
    })
}
