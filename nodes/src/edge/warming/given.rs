//! The inputs by name, checked when an operation needs them.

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

/// The names of the operations.
const OPERATIONS: &str = "record_usage predict warm_nodes evaluate get_metrics start_auto stop_auto";

/// Refuses what is no operation.
pub(super) fn check_operation(name: &str) -> Result<()> {
    operation::check("warming.operation", name, OPERATIONS)
}

/// The inputs of an operation. What is wrong with them is of kind `Invalid`.
pub(super) struct Given {
    pub(super) operation: Text,
    ports: Ports,
    inputs: Inputs,
}

impl Given {
    /// The inputs of a node with these ports, the first of which is `operation`.
    pub(super) fn read(ports: &Ports, mut inputs: Inputs) -> Result<Self> {
        let operation = inputs.text(0)?;
        check_operation(&operation)?;
        Ok(Self { operation, ports: ports.clone(), inputs })
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).and_then(Value::as_str)
    }

    pub(super) fn edge(&self) -> Result<&str> {
        self.text("edge_node").ok_or_else(|| self.lacks("edge_node", "name the edge"))
    }

    pub(super) fn workload(&self) -> &str {
        self.text("workload_type").unwrap_or("general")
    }

    /// Whether `name` is true; none if it is not given.
    pub(super) fn truth(&self, name: &str) -> Option<bool> {
        self.get(name).and_then(Value::as_bool)
    }

    pub(super) fn was_used(&self) -> Result<bool> {
        self.truth("was_used").ok_or_else(|| self.lacks("was_used", "say true or false"))
    }

    pub(super) fn response_time(&self) -> f64 {
        self.number("response_time").unwrap_or_default()
    }

    /// The amounts of resources; what is none is refused later.
    pub(super) fn resources(&self) -> Vec<(&str, f64)> {
        let given = self.get("resource_usage").and_then(Value::as_map).into_iter().flatten();
        given.map(|(name, amount)| (name.as_str(), amount.as_f64().unwrap_or(f64::NAN))).collect()
    }

    pub(super) fn strategy(&self) -> Result<Strategy> {
        let Some(name) = self.text("strategy") else { return Ok(Strategy::default()) };
        Strategy::from_name(name).ok_or_else(|| {
            Error::invalid("warming.strategy", format!("there is no strategy `{name}`"))
                .at("strategy")
                .with_hint(format!("one of: {}", Strategy::ALL.map(Strategy::name).join(" ")))
        })
    }

    pub(super) fn location(&self) -> Result<Option<GeoPoint>> {
        let Some(given) = self.get("location").and_then(Value::as_list) else { return Ok(None) };
        let [latitude, longitude] = given else {
            let message = format!("a location has two numbers, not {}", given.len());
            return Err(Error::invalid("warming.location", message)
                .at("location")
                .with_hint("give latitude and longitude, such as [52.52, 13.4]"));
        };
        let [latitude, longitude] = [latitude, longitude].map(|degrees| degrees.as_f64().unwrap_or(f64::NAN));
        GeoPoint::new(latitude, longitude).map(Some)
    }

    /// The names of what is to be warmed.
    pub(super) fn names(&self) -> Result<Vec<String>> {
        let given = self.get("nodes_to_warm").and_then(Value::as_list);
        let hint = "list the names of workflows, or set `auto_execute` for those that are predicted";
        let given = given.ok_or_else(|| self.lacks("nodes_to_warm", hint))?;
        let names = given.iter().map(|name| {
            name.as_str().map(str::to_owned).ok_or_else(|| {
                let message = format!("`nodes_to_warm` lists names, not {}", name.kind());
                Error::invalid("warming.names", message).at("nodes_to_warm").with_hint("give a list of texts")
            })
        });
        names.collect()
    }

    /// Whether `warm_nodes` names nothing and may warm what is predicted.
    pub(super) fn leaves_choice(&self) -> bool {
        self.truth("auto_execute") == Some(true) && self.get("nodes_to_warm").is_none()
    }

    /// How many predictions are wanted at most.
    pub(super) fn most(&self) -> Result<usize> {
        match self.get("max_nodes") {
            Some(_) => self.count("max_nodes"),
            None => self.count("max_prewarmed_nodes"),
        }
    }

    /// What the host is to go by.
    pub(super) fn auto(&self) -> Result<AutoWarmSettings> {
        let confidence_threshold = self.number("confidence_threshold").unwrap_or_default();
        if !(0.0..=1.0).contains(&confidence_threshold) {
            let message = format!("{confidence_threshold} is no probability");
            return Err(Error::invalid("warming.confidence", message)
                .at("confidence_threshold")
                .with_hint("give a number from 0 to 1"));
        }
        Ok(AutoWarmSettings {
            confidence_threshold,
            max_prewarmed_nodes: self.count("max_prewarmed_nodes")?,
            prediction_horizon: self.time("prediction_horizon")?,
            history_window: self.time("history_window")?,
        })
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.inputs.get(self.ports.input(name)?).filter(|value| !value.is_null())
    }

    fn number(&self, name: &str) -> Option<f64> {
        self.get(name).and_then(as_number).and_then(|number| number.as_f64())
    }

    fn count(&self, name: &str) -> Result<usize> {
        let given = self.get(name).and_then(Value::as_u64).and_then(|count| usize::try_from(count).ok());
        given.ok_or_else(|| {
            let message = format!("`{name}` must be a whole number that is not negative");
            Error::invalid("warming.count", message).at(name).with_hint("such as 10")
        })
    }

    fn time(&self, name: &str) -> Result<Duration> {
        let given = self.number(name).unwrap_or_default();
        seconds(given).map_err(|error| error.at(name).with_hint("give a number above 0"))
    }

    fn lacks(&self, name: &str, hint: &str) -> Error {
        let message = format!("operation `{}` needs `{name}`", self.operation);
        Error::invalid("warming.input", message).at(name).with_hint(hint)
    }
}
