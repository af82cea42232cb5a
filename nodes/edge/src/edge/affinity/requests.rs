//! Builds the placer's requests from the inputs of `EdgeAffinity`.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{
    Map, Result, Text, Value, from_value, to_value,
    workflow::{Coordinates, PlaceRules, PlacementGoal},
};
use kailash_edge::placement::PlacementRequest;
use serde::Deserialize;

use super::{SEE_INPUTS, check_length, invalid_input, within};
use crate::edge::operation_inputs::OperationInputs;

/// The inputs of the node that are fields of a [`WorkloadDescription`].
const WORKLOAD_INPUTS: [&str; 8] = [
    "workload",
    "rules",
    "strategy",
    "location",
    "compliance_zones",
    "node_types",
    "peers",
    "data_locations",
];

/// A workload as a user describes it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WorkloadDescription {
    workload: Text,
    tenant: Option<Text>,
    rules: Option<Map>,
    strategy: Option<AffinityStrategy>,
    location: Option<(f64, f64)>,
    compliance_zones: Option<Vec<Text>>,
    node_types: Option<BTreeSet<Text>>,
    peers: Option<Vec<Text>>,
    data_locations: Option<BTreeMap<Text, u64>>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AffinityStrategy {
    Balanced,
    Latency,
    Geographic,
    DataLocality,
    Load,
    Cost,
    Compliance,
}

/// Returns the request that the inputs describe. They replace the fields of `deployed`, one by one.
pub(super) fn of_inputs(
    inputs: &OperationInputs,
    deployed: Option<PlacementRequest>,
) -> Result<PlacementRequest> {
    let fields: Map = WORKLOAD_INPUTS
        .into_iter()
        .filter_map(|name| Some((name.into(), inputs.get(name)?.clone())))
        .collect();
    let description: WorkloadDescription = from_value(&fields.into())
        .map_err(|error| invalid_input(error.place().unwrap_or("workload"), error.message(), SEE_INPUTS))?;
    description.into_request(deployed)
}

/// Returns the tenant and the request of each item.
pub(super) fn parse_batch(items: &[Value]) -> Result<Vec<(Text, PlacementRequest)>> {
    check_length("requests", items.len())?;
    let mut names = BTreeSet::new();
    let mut parse = |item: &Value| {
        let mut description: WorkloadDescription = from_value(item)?;
        if !names.insert(description.workload.clone()) {
            let message = format!("`{}` occurs twice", description.workload);
            return Err(invalid_input("workload", message, "give each request its own name"));
        }
        Ok((description.tenant.take().unwrap_or_default(), description.into_request(None)?))
    };
    let requests = items.iter().enumerate();
    requests
        .map(|(index, item)| parse(item).map_err(|error| within(&format!("requests[{index}]"), &error)))
        .collect()
}

impl WorkloadDescription {
    fn into_request(self, deployed: Option<PlacementRequest>) -> Result<PlacementRequest> {
        // A deployed request has the name of its part, under which the hosts list it.
        let name = deployed.as_ref().map_or(self.workload, |deployed| deployed.workload.clone());
        let mut request = deployed.unwrap_or_default();
        request.workload = name;
        if let Some(rules) = self.rules {
            request.rules = overridden(&request.rules, rules).map_err(|error| within("rules", &error))?;
        }
        if let Some((latitude, longitude)) = self.location {
            request.rules.near = Some(Coordinates { latitude, longitude });
        }
        request.rules.zones = self.compliance_zones.unwrap_or(request.rules.zones);
        request.node_types = self.node_types.unwrap_or(request.node_types);
        request.peers = self.peers.unwrap_or(request.peers);
        request.data = self.data_locations.unwrap_or(request.data);
        if let Some(strategy) = self.strategy {
            request.rules.optimize = Some(strategy.goal(&request)?);
        }
        check_length("node_types", request.node_types.len())?;
        check_length("peers", request.peers.len())?;
        check_length("data_locations", request.data.len())?;
        request.rules.validate().map_err(|error| within("rules", &error))?;
        Ok(request)
    }
}

impl AffinityStrategy {
    /// Returns the goal of the strategy, if `request` has the facts by which that goal ranks hosts.
    fn goal(self, request: &PlacementRequest) -> Result<PlacementGoal> {
        let (goal, lacking) = match self {
            Self::Balanced => (PlacementGoal::Balanced, None),
            Self::Latency => (PlacementGoal::Latency, request.peers.is_empty().then_some("peers")),
            Self::Geographic => {
                (PlacementGoal::Geographic, request.rules.near.is_none().then_some("location"))
            }
            Self::DataLocality => {
                (PlacementGoal::DataLocality, request.data.is_empty().then_some("data_locations"))
            }
            Self::Load => (PlacementGoal::Load, None),
            Self::Cost => (PlacementGoal::Cost, None),
            Self::Compliance => {
                (PlacementGoal::Balanced, request.rules.zones.is_empty().then_some("compliance_zones"))
            }
        };
        lacking.map_or(Ok(goal), |input| {
            Err(invalid_input(
                "strategy",
                format!("this strategy needs `{input}`"),
                "set it, or use `balanced`",
            ))
        })
    }
}

fn overridden(rules: &PlaceRules, overrides: Map) -> Result<PlaceRules> {
    let mut fields = to_value(rules)?.into_map().unwrap_or_default();
    for (name, value) in overrides {
        fields.insert(name, value);
    }
    from_value(&fields.into())
}
