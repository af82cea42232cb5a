//! The named inputs of `EdgeWarming`, validated when an operation reads them.

use std::time::Duration;

use kailash_core::{
    Error, Result, Text, Value,
    comparison::as_number,
    node::{Inputs, Ports},
};
use kailash_edge::warming::{
    AutoWarmSettings,
    predict::{GeoPoint, Strategy},
};

use crate::{operation, seconds::seconds};

/// The supported operations, separated by spaces.
const OPERATIONS: &str = "record_usage predict warm_nodes evaluate get_metrics start_auto stop_auto";

/// Rejects an unknown operation.
pub(super) fn validate_operation(name: &str) -> Result<()> {
    operation::validate("warming.operation", name, OPERATIONS)
}

/// The inputs of an operation. All validation errors are of kind `Invalid`.
pub(super) struct OperationInputs {
    pub(super) operation: Text,
    ports: Ports,
    inputs: Inputs,
}

impl OperationInputs {
    /// Wraps the inputs of a node with these ports. The first input must be `operation`.
    pub(super) fn parse(ports: &Ports, mut inputs: Inputs) -> Result<Self> {
        let operation = inputs.text(0)?;
        validate_operation(&operation)?;
        Ok(Self { operation, ports: ports.clone(), inputs })
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).and_then(Value::as_str)
    }

    pub(super) fn edge(&self) -> Result<&str> {
        self.text("edge_node").ok_or_else(|| self.missing_input("edge_node", "name the edge"))
    }

    pub(super) fn workload(&self) -> &str {
        self.text("workload_type").unwrap_or("general")
    }

    /// Returns a boolean input, or `None` if it is omitted.
    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.get(name).and_then(Value::as_bool)
    }

    pub(super) fn was_used(&self) -> Result<bool> {
        self.flag("was_used").ok_or_else(|| self.missing_input("was_used", "set it to true or false"))
    }

    pub(super) fn response_time(&self) -> f64 {
        self.number("response_time").unwrap_or_default()
    }

    /// Returns the resource amounts. A non-numeric amount becomes NaN and is rejected later.
    pub(super) fn resources(&self) -> Vec<(&str, f64)> {
        let usage = self.get("resource_usage").and_then(Value::as_map).into_iter().flatten();
        usage.map(|(name, amount)| (name.as_str(), amount.as_f64().unwrap_or(f64::NAN))).collect()
    }

    pub(super) fn strategy(&self) -> Result<Strategy> {
        let Some(name) = self.text("strategy") else { return Ok(Strategy::default()) };
        Strategy::from_name(name).ok_or_else(|| {
            Error::invalid("warming.strategy", format!("unknown strategy `{name}`"))
                .at("strategy")
                .with_hint(format!("one of: {}", Strategy::ALL.map(Strategy::name).join(" ")))
        })
    }

    pub(super) fn location(&self) -> Result<Option<GeoPoint>> {
        let Some(coordinates) = self.get("location").and_then(Value::as_list) else { return Ok(None) };
        let [latitude, longitude] = coordinates else {
            let message = format!("a location must have two numbers, not {}", coordinates.len());
            return Err(Error::invalid("warming.location", message)
                .at("location")
                .with_hint("use latitude and longitude, such as [52.52, 13.4]"));
        };
        let [latitude, longitude] = [latitude, longitude].map(|degrees| degrees.as_f64().unwrap_or(f64::NAN));
        GeoPoint::new(latitude, longitude).map(Some)
    }

    /// Returns the names of the targets to warm.
    pub(super) fn names(&self) -> Result<Vec<String>> {
        let items = self.get("nodes_to_warm").and_then(Value::as_list);
        let hint = "list the names of workflows, or set `auto_execute` to warm the predicted ones";
        let items = items.ok_or_else(|| self.missing_input("nodes_to_warm", hint))?;
        let names = items.iter().map(|name| {
            name.as_str().map(str::to_owned).ok_or_else(|| {
                let message = format!("the items of `nodes_to_warm` must be text, not {}", name.kind());
                Error::invalid("warming.names", message).at("nodes_to_warm").with_hint("use a list of names")
            })
        });
        names.collect()
    }

    /// Returns whether `warm_nodes` names no targets and may warm the predicted ones.
    pub(super) fn warms_predictions(&self) -> bool {
        self.flag("auto_execute") == Some(true) && self.get("nodes_to_warm").is_none()
    }

    /// Returns the maximum number of predictions.
    pub(super) fn max_predictions(&self) -> Result<usize> {
        match self.get("max_nodes") {
            Some(_) => self.count("max_nodes"),
            None => self.count("max_prewarmed_nodes"),
        }
    }

    /// Returns the settings for automatic warming.
    pub(super) fn auto_settings(&self) -> Result<AutoWarmSettings> {
        let confidence_threshold = self.number("confidence_threshold").unwrap_or_default();
        if !(0.0..=1.0).contains(&confidence_threshold) {
            let message = format!("{confidence_threshold} is not a probability");
            return Err(Error::invalid("warming.confidence", message)
                .at("confidence_threshold")
                .with_hint("use a number from 0 to 1"));
        }
        Ok(AutoWarmSettings {
            confidence_threshold,
            max_prewarmed_nodes: self.count("max_prewarmed_nodes")?,
            prediction_horizon: self.duration("prediction_horizon")?,
            history_window: self.duration("history_window")?,
        })
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.inputs.get(self.ports.input(name)?).filter(|value| !value.is_null())
    }

    fn number(&self, name: &str) -> Option<f64> {
        self.get(name).and_then(as_number).and_then(|number| number.as_f64())
    }

    fn count(&self, name: &str) -> Result<usize> {
        let count = self.get(name).and_then(Value::as_u64).and_then(|count| usize::try_from(count).ok());
        count.ok_or_else(|| {
            let message = format!("`{name}` must be a non-negative integer");
            Error::invalid("warming.count", message).at(name).with_hint("use a value such as 10")
        })
    }

    fn duration(&self, name: &str) -> Result<Duration> {
        let number = self.number(name).unwrap_or_default();
        seconds(number).map_err(|error| error.at(name).with_hint("use a number greater than 0"))
    }

    fn missing_input(&self, name: &str, hint: &str) -> Error {
        let message = format!("operation `{}` needs `{name}`", self.operation);
        Error::invalid("warming.input", message).at(name).with_hint(hint)
    }
}
