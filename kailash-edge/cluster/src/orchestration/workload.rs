//! The things that a migration can move.

use std::{borrow::Cow, fmt, str::FromStr};

use kailash_core::{Error, Result, RunId, Text};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Something that lives on one host and can move to another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[non_exhaustive]
pub enum Workload {
    /// `FLOW`: the nodes of a placed flow that run on the source. A plan lists them one by one.
    Flow(Text),
    /// `FLOW/NODE`: a node of a placed flow, with the other nodes of its cycle.
    Node {
        /// The name of the flow.
        flow: Text,
        /// The id of the node.
        node: Text,
    },
    /// `run:ID`: a run that has not ended.
    Run(RunId),
    /// `data:NAME`: a file or folder in `datasets/` of the data folder.
    DataSet(Text),
    /// `model:NAME`: a file or folder in `models/` of the data folder.
    Model(Text),
}

impl Workload {
    /// Returns the name of the flow that the workload belongs to.
    #[must_use]
    pub fn flow(&self) -> Option<&Text> {
        match self {
            Self::Flow(flow) | Self::Node { flow, .. } => Some(flow),
            Self::Run(_) | Self::DataSet(_) | Self::Model(_) => None,
        }
    }
}

impl FromStr for Workload {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = || {
            Error::invalid(
                "migration.workload",
                format!("`{}` is not the name of a workload", text.escape_debug()),
            )
            .with_hint("use FLOW, FLOW/NODE, run:ID, data:NAME or model:NAME")
        };
        // The name becomes part of a path.
        let file_name = |name: &str| {
            let is_allowed = |character: char| character.is_alphanumeric() || "-_.+@ ".contains(character);
            let is_valid =
                (1..=200).contains(&name.len()) && !name.starts_with('.') && name.chars().all(is_allowed);
            is_valid.then(|| Text::from(name)).ok_or_else(invalid)
        };
        match (text.split_once(':'), text.split_once('/')) {
            (Some(("run", id)), _) => id.parse().map(Self::Run).map_err(|_| invalid()),
            (Some(("data", name)), _) => file_name(name).map(Self::DataSet),
            (Some(("model", name)), _) => file_name(name).map(Self::Model),
            (_, Some((flow, node))) if !flow.is_empty() && !node.is_empty() => {
                Ok(Self::Node { flow: flow.into(), node: node.into() })
            }
            (None, None) if !text.is_empty() => Ok(Self::Flow(text.into())),
            _ => Err(invalid()),
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flow(flow) => f.write_str(flow),
            Self::Node { flow, node } => write!(f, "{flow}/{node}"),
            Self::Run(id) => write!(f, "run:{id}"),
            Self::DataSet(name) => write!(f, "data:{name}"),
            Self::Model(name) => write!(f, "model:{name}"),
        }
    }
}

impl JsonSchema for Workload {
    fn schema_name() -> Cow<'static, str> {
        "Workload".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "title": "Workload", "type": "string", "minLength": 1, "examples": ["counter/count"],
            "description": "`FLOW/NODE` or `FLOW` for nodes of a placed flow, `run:ID`, `data:NAME` or `model:NAME`.",
        })
    }
}

impl TryFrom<String> for Workload {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<Workload> for String {
    fn from(workload: Workload) -> Self {
        workload.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_paths_are_rejected() {
        let run = format!("run:{}", RunId::from_u128(7));
        for name in ["ticks", "ticks/count", "ticks/a:b", "data:readings.csv", "model:faces", &run] {
            assert_eq!(name.parse::<Workload>().unwrap().to_string(), name);
        }
        for name in
            ["", "ticks/", "/count", "run:7", "data:", "data:..", "data:../keys.json", "model:a/b", "file:a"]
        {
            assert_eq!(name.parse::<Workload>().unwrap_err().code(), "migration.workload", "{name}");
        }
    }
}
