//! `ResourceOptimizer`: tracks resource costs and finds cheaper alternatives.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Value, from_value,
    import::SdkNode,
    node::{Effect, NodeType, Output, Spec},
    ports, value,
};
use kailash_edge::resources::{
    Allocation, Routine,
    cost::{
        CostOptimizer, CostRecord, CostStrategy, Machine, OptimizerSettings, Pricing, Provider, RiskTolerance,
    },
};
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, choice, choices, execute, mean, resource_key, total};
use crate::edge::{
    operation_inputs::OperationInputs,
    operation_set::{OperationSet, configure_and_build},
    outputs::{OperationOutputs, format_timestamp, readable},
};

const OPERATIONS: OperationSet = operations::operation_set(
    "record_cost optimize_costs get_spot_recommendations get_reservation_recommendations \
                          calculate_roi get_cost_forecast start_optimizer stop_optimizer",
);
const PROVIDERS: &str = "aws gcp azure alibaba edge_local";
const PRICING_MODELS: &str = "on_demand spot reserved savings_plan dedicated";
const STRATEGIES: &str =
    "minimize_cost balance_cost_performance maximize_performance predictable_cost risk_averse";
const RISK_TOLERANCES: &str = "low medium high";

/// Tracks the costs of resources, and finds cheaper alternatives in the host's price table.
///
/// All nodes of a host share its cost records, so one workflow sees what another has recorded. Monthly amounts assume a
/// month of 730 hours.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceOptimizer {
    /// Output format: `own`, or `sdk` to match the Kailash SDK for Python.
    outputs: OutputForm,
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    fail_on_error: Option<bool>,
}

ports! {
    inputs In {
        OPERATION as Data: required(
            Kind::Text,
            "One of record_cost, optimize_costs, get_spot_recommendations, get_reservation_recommendations, calculate_roi, \
             get_cost_forecast, start_optimizer and stop_optimizer.",
        ),
        EDGE_NODE as Data: optional(Kind::Text, "The edge, `local` by default; for record_cost."),
        RESOURCE_TYPE as Data: optional(Kind::Text, "The resource, such as cpu; for record_cost."),
        PROVIDER as Data: with_default(
            Kind::Text,
            "aws",
            "The provider: aws, gcp, azure, alibaba or edge_local; for record_cost.",
        ),
        INSTANCE_TYPE as Data: with_default(
            Kind::Text,
            "on_demand",
            "The pricing model: on_demand, spot, reserved, savings_plan or dedicated.",
        ),
        COST_PER_HOUR: optional(Kind::Number, "The price per hour; for record_cost."),
        USAGE_HOURS: optional(Kind::Number, "The number of billed hours; for record_cost."),
        CURRENCY as Data: with_default(
            Kind::Text,
            "USD",
            "Three capital letters. All costs of a host use the currency of the first record.",
        ),
        MACHINE as Data: optional(
            Kind::Map,
            "The machine's region and instance_type in the price table. Required for recommendations; for record_cost.",
        ),
        CPU_USED: with_default(
            Kind::Number,
            0,
            "Peak number of cores in use. Required for resizing advice; for record_cost.",
        ),
        MEMORY_USED: with_default(Kind::Number, 0, "Peak memory in use, in GiB; see cpu_used."),
        STRATEGY as Data: with_default(
            Kind::Text,
            "balance_cost_performance",
            "The goal: minimize_cost, balance_cost_performance, maximize_performance, predictable_cost or risk_averse.",
        ),
        EDGE_NODES as Data: optional(Kind::List, "The edges to search for savings. Defaults to all."),
        PROVIDERS as Data: optional(Kind::List, "The providers to search for reservations. Defaults to all."),
        OPTIMIZATION_ID: optional(
            Kind::Int,
            "The id of one of the most recently found optimizations; for calculate_roi.",
        ),
        IMPLEMENTATION_COST: with_default(
            Kind::Number,
            0,
            "The one-time cost of implementing the optimization; for calculate_roi.",
        ),
        FORECAST_MONTHS: with_default(Kind::Int, 12, "The number of months to forecast, at most 60."),
        INCLUDE_OPTIMIZATIONS: with_default(
            Kind::Bool,
            true,
            "Whether the forecast also shows the costs with the most recently found optimizations.",
        ),
        COST_HISTORY_DAYS: with_default(Kind::Int, 30, "Minimum retention of cost records, in days."),
        OPTIMIZATION_INTERVAL: with_default(
            Kind::Number,
            3600,
            "Interval between background searches, in seconds; for start_optimizer.",
        ),
        SAVINGS_THRESHOLD: with_default(
            Kind::Number,
            0.1,
            "The smallest saving to report, as a fraction of the current cost.",
        ),
        RISK_TOLERANCE as Data: with_default(
            Kind::Text,
            "medium",
            "Acceptable monthly probability of an interruption: low (5 %), medium (15 %) or high.",
        ),
    }
}

impl NodeType for ResourceOptimizer {
    fn spec() -> Spec {
        let output = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new("ResourceOptimizer", "edge", "Tracks resource costs and finds savings.")
            .ports(In)
            .open_inputs()
            .outputs([
                output("status", Kind::Text, "`success`, or `error` if the operation is currently not possible."),
                output("cost_recorded", Kind::Bool, "True; for record_cost."),
                output("total_cost", Kind::Number, "The cost of all hours in the record."),
                output("cost_metric", Kind::Map, "The recorded cost."),
                output(
                    "optimizations",
                    Kind::List,
                    "Savings, largest first: optimization_id, current_setup, recommended_setup, estimated_savings and reasoning.",
                ),
                output("optimization_count", Kind::Int, "The number of optimizations."),
                output("total_savings", Kind::Number, "The total savings per month."),
                output("average_savings_percentage", Kind::Number, "The mean saving, in percent."),
                output("spot_recommendations", Kind::List, "Savings from spot machines, with their probability of interruption."),
                output("reservation_recommendations", Kind::List, "Reservations that pay off at the current usage."),
                output("recommendation_count", Kind::Int, "The number of recommendations."),
                output(
                    "total_potential_savings",
                    Kind::Number,
                    "The total savings: per month for spot machines, over the commitment period for reservations.",
                ),
                output("roi_analysis", Kind::Map, "The payback period of the optimization, and its return per year."),
                output("cost_forecast", Kind::Map, "The cost of each coming month, with and without optimizations."),
                output("optimizer_active", Kind::Bool, "Whether the background search for savings is running."),
                output("latest", Kind::Map, "The last background result, in the format of optimize_costs; for stop_optimizer."),
                output("error", Kind::Text, "The reason for a failure."),
            ])
            // A cost that is recorded twice is counted twice.
            .effect(Effect::Effectful)
            .requires::<Allocation>("allocation")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
            .seconds(&["optimization_interval"])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::optimizer)
    }

    configure_and_build!(OPERATIONS, |allocation, inputs, cx| execute(allocation, inputs, cx, run));
}

fn run(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    match inputs.operation.as_str() {
        "record_cost" => record(allocation, inputs),
        "optimize_costs" => optimize(allocation, inputs),
        "get_spot_recommendations" => {
            let edges = inputs.names("edge_nodes")?;
            let offers = with_optimizer(allocation, inputs, |costs| costs.spot_recommendations(&edges))?;
            let savings = total(offers.iter().map(|offer| offer.potential_savings));
            let percentage = mean(offers.iter().map(|offer| offer.savings_percentage));
            Ok(recommendation_outputs(
                "spot_recommendations",
                readable(&offers)?,
                offers.len(),
                savings,
                percentage,
            ))
        }
        "get_reservation_recommendations" => {
            let providers = choices::<Provider>(inputs, "providers", PROVIDERS)?;
            let offers =
                with_optimizer(allocation, inputs, |costs| costs.reservation_recommendations(&providers))?;
            let savings = total(offers.iter().map(|offer| offer.total_savings));
            let percentage = mean(
                offers.iter().map(|offer| (1.0 - offer.monthly_cost / offer.on_demand_equivalent) * 100.0),
            );
            Ok(recommendation_outputs(
                "reservation_recommendations",
                readable(&offers)?,
                offers.len(),
                savings,
                percentage,
            ))
        }
        "calculate_roi" => {
            let id = inputs.required_integer("optimization_id")?;
            let cost = inputs.required_number("implementation_cost")?;
            let analysis = allocation.costs(|costs, _| costs.calculate_roi(id, cost))?;
            Ok(vec![("roi_analysis", readable(&analysis)?)])
        }
        "get_cost_forecast" => {
            let months = inputs.required_integer("forecast_months")?;
            let optimized = inputs.is_enabled("include_optimizations");
            let forecast = allocation.costs(|costs, now| {
                costs.forget_old(now);
                costs.cost_forecast(months, optimized)
            });
            Ok(vec![("cost_forecast", forecast_with_totals(readable(&forecast)?, months))])
        }
        "start_optimizer" => {
            operations::start(allocation, inputs, Routine::Saving, "optimization_interval", optimize)?;
            Ok(vec![("optimizer_active", true.into())])
        }
        _ => Ok(operations::stop(allocation, Routine::Saving, "optimizer_active")),
    }
}

/// Adds the number of months and the totals to a forecast.
fn forecast_with_totals(forecast: Value, months: u32) -> Value {
    let number = |name| forecast.get(name).and_then(Value::as_f64).unwrap_or_default();
    let baseline = number("total_baseline_cost");
    let savings = number("total_projected_savings");
    let percentage = if baseline > 0.0 { savings / baseline * 100.0 } else { 0.0 };
    let mut forecast = forecast.into_map().unwrap_or_default();
    forecast.insert("forecast_months", months);
    forecast.insert("total_optimized_cost", baseline - savings);
    forecast.insert("savings_percentage", percentage);
    forecast.into()
}

fn recommendation_outputs(
    name: &'static str,
    offers: Value,
    count: usize,
    savings: f64,
    percentage: f64,
) -> OperationOutputs {
    vec![
        (name, offers),
        ("recommendation_count", count.into()),
        ("total_potential_savings", savings.into()),
        ("average_savings_percentage", percentage.into()),
    ]
}

/// Runs `query` on the optimizer with this node's thresholds, which apply only to this node's requests.
fn with_optimizer<T>(
    allocation: &Allocation,
    inputs: &OperationInputs,
    query: impl FnOnce(&mut CostOptimizer) -> T,
) -> Result<T> {
    let risk_tolerance =
        choice::<RiskTolerance>(inputs, "risk_tolerance", RISK_TOLERANCES)?.unwrap_or_default();
    let savings_threshold = inputs.required_number("savings_threshold")?;
    let cost_history_days = inputs.required_integer("cost_history_days")?;
    allocation.costs(|costs, now| {
        let current = costs.settings().clone();
        costs.set_settings(OptimizerSettings {
            risk_tolerance,
            savings_threshold,
            cost_history_days,
            ..current
        })?;
        costs.forget_old(now);
        Ok(query(costs))
    })
}

fn optimize(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let strategy = choice::<CostStrategy>(inputs, "strategy", STRATEGIES)?.unwrap_or_default();
    let edges = inputs.names("edge_nodes")?;
    let optimizations = with_optimizer(allocation, inputs, |costs| costs.optimize_costs(strategy, &edges))?;
    let savings = total(optimizations.iter().map(|optimization| optimization.estimated_savings));
    Ok(vec![
        ("optimizations", readable(&optimizations)?),
        ("optimization_count", optimizations.len().into()),
        ("total_savings", savings.into()),
        (
            "average_savings_percentage",
            mean(optimizations.iter().map(|optimization| optimization.savings_percentage)).into(),
        ),
    ])
}

fn record(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let key = resource_key(inputs)?;
    let machine = inputs.get("machine").map(from_value::<Machine>).transpose().map_err(|error| {
        Error::invalid("resources.machine", error.message().to_owned())
            .at("machine")
            .with_hint("set `region` and `instance_type` to the names in the price table")
    })?;
    let record = CostRecord {
        provider: choice(inputs, "provider", PROVIDERS)?.unwrap_or(Provider::Aws),
        instance_type: choice::<Pricing>(inputs, "instance_type", PRICING_MODELS)?.unwrap_or_default(),
        cost_per_hour: inputs.required_number("cost_per_hour")?,
        usage_hours: inputs.required_number("usage_hours")?,
        currency: inputs.text("currency").unwrap_or("USD").to_owned(),
        machine,
        cpu_used: inputs.required_number("cpu_used")?,
        memory_used: inputs.required_number("memory_used")?,
    };
    let cost_history_days = inputs.required_integer("cost_history_days")?;
    let (now, total) = allocation.costs(|costs, now| {
        let current = costs.settings().clone();
        let currency = record.currency.clone();
        costs.set_settings(OptimizerSettings { cost_history_days, currency, ..current })?;
        costs.record_cost(&key, now, &record).map(|total| (now, total))
    })?;
    let mut metric = value!({
        "timestamp": (format_timestamp(now)),
        "edge_node": (key.edge_node()),
        "resource_type": (key.resource_type()),
        "provider": (readable(&record.provider)?),
        "instance_type": (readable(&record.instance_type)?),
        "cost_per_hour": (record.cost_per_hour),
        "usage_hours": (record.usage_hours),
        "total_cost": (total),
        "currency": (record.currency),
    });
    if inputs.form.is_sdk()
        && let Value::Map(fields) = &mut metric
    {
        Arc::make_mut(fields).insert("metadata", Map::new());
    }
    Ok(vec![("cost_recorded", true.into()), ("total_cost", total.into()), ("cost_metric", metric)])
}
