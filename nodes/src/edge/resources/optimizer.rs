//! `ResourceOptimizer`: what resources cost, and what would do for less.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Value, from_value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Setup, Spec},
    value,
};
use kailash_edge::resources::{
    Allocation, Routine,
    cost::{
        CostOptimizer, CostRecord, CostStrategy, Machine, OptimizerSettings, Pricing, Provider, RiskTolerance,
    },
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    given::Given,
    work::{self, mean, total},
};
use crate::{
    edge::told::{Told, readable, time},
    sdk::OutputForm,
};

const OPERATIONS: &str = "record_cost optimize_costs get_spot_recommendations get_reservation_recommendations \
                          calculate_roi get_cost_forecast start_optimizer stop_optimizer";
const PROVIDERS: &str = "aws gcp azure alibaba edge_local";
const TERMS: &str = "on_demand spot reserved savings_plan dedicated";
const STRATEGIES: &str =
    "minimize_cost balance_cost_performance maximize_performance predictable_cost risk_averse";
const TOLERANCES: &str = "low medium high";

/// Keeps account of what resources cost, and finds what would do for less, by the price table of the host.
///
/// All nodes of a host share its accounts: what one workflow records, the next one sees. Money is by the month of 730 hours.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceOptimizer {
    /// Which form the outputs have: `own`, or `sdk` as the Kailash SDK for Python gives them.
    outputs: OutputForm,
}

impl NodeType for ResourceOptimizer {
    fn spec() -> Spec {
        let told = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        let number = |name, default: Value, doc| Input::with_default(name, Kind::Number, default, doc);
        let whole = |name, default: i64, doc| Input::with_default(name, Kind::Int, default, doc);
        let text = |name, default: &str, doc| Input::with_default(name, Kind::Text, default, doc);
        Spec::new("ResourceOptimizer", "edge", "Keeps account of what resources cost and finds savings.")
            .inputs([
                Input::required(
                    "operation",
                    Kind::Text,
                    "One of record_cost, optimize_costs, get_spot_recommendations, get_reservation_recommendations, calculate_roi, \
                     get_cost_forecast, start_optimizer and stop_optimizer.",
                ),
                Input::optional("edge_node", Kind::Text, "The edge, `local` if it is not named; for record_cost."),
                Input::optional("resource_type", Kind::Text, "The resource, such as cpu; for record_cost."),
                text("provider", "aws", "Who is paid: aws, gcp, azure, alibaba or edge_local; for record_cost."),
                text("instance_type", "on_demand", "On which terms: on_demand, spot, reserved, savings_plan or dedicated."),
                Input::optional("cost_per_hour", Kind::Number, "The price of an hour; for record_cost."),
                Input::optional("usage_hours", Kind::Number, "How many hours are paid; for record_cost."),
                text("currency", "USD", "Three capital letters. All costs of a host are in one: that of the first record."),
                Input::optional(
                    "machine",
                    Kind::Map,
                    "The machine as the price table names it: region and instance_type. Without it there is no advice; for record_cost.",
                ),
                number("cpu_used", 0.into(), "The most cores in use. Without it no other size is advised; for record_cost."),
                number("memory_used", 0.into(), "The most memory in use, in GiB; as cpu_used."),
                text(
                    "strategy",
                    "balance_cost_performance",
                    "What matters: minimize_cost, balance_cost_performance, maximize_performance, predictable_cost or risk_averse.",
                ),
                Input::optional("edge_nodes", Kind::List, "The edges that savings are looked for at; all if it is not given."),
                Input::optional("providers", Kind::List, "The providers that reservations are looked for at; all if it is not given."),
                Input::optional("optimization_id", Kind::Int, "One of the optimizations found last; for calculate_roi."),
                number("implementation_cost", 0.into(), "What it costs once to carry it out; for calculate_roi."),
                whole("forecast_months", 12, "How many months to forecast, at most 60."),
                Input::with_default(
                    "include_optimizations",
                    Kind::Bool,
                    true,
                    "Whether the forecast also tells what is paid with the optimizations found last.",
                ),
                whole("cost_history_days", 30, "How many days of costs the host keeps at least."),
                number("optimization_interval", 3600.into(), "How often the host looks for savings, in seconds; for start_optimizer."),
                number("savings_threshold", 0.1.into(), "The smallest saving that is told, as a share of what is paid."),
                text("risk_tolerance", "medium", "How likely a machine may be taken away within a month: low (5 %), medium (15 %) or high."),
            ])
            .open_inputs()
            .outputs([
                told("status", Kind::Text, "`success`, or `error` if the host cannot do it now."),
                told("cost_recorded", Kind::Bool, "True; for record_cost."),
                told("total_cost", Kind::Number, "What all hours of the record cost."),
                told("cost_metric", Kind::Map, "What was recorded."),
                told(
                    "optimizations",
                    Kind::List,
                    "Savings, the largest first: optimization_id, current_setup, recommended_setup, estimated_savings and reasoning.",
                ),
                told("optimization_count", Kind::Int, "How many optimizations these are."),
                told("total_savings", Kind::Number, "What they save in a month."),
                told("average_savings_percentage", Kind::Number, "The mean of what each saves, in percent."),
                told("spot_recommendations", Kind::List, "What machines would save that can be taken away, and how likely that is."),
                told("reservation_recommendations", Kind::List, "Where a commitment pays at the present use."),
                told("recommendation_count", Kind::Int, "How many recommendations these are."),
                told(
                    "total_potential_savings",
                    Kind::Number,
                    "What they save: spot machines in a month, reservations over their commitment.",
                ),
                told("roi_analysis", Kind::Map, "When the optimization has paid for itself, and what it returns in a year."),
                told("cost_forecast", Kind::Map, "What each of the next months costs, with and without optimizations."),
                told("optimizer_active", Kind::Bool, "Whether the host looks for savings by itself."),
                told("latest", Kind::Map, "What the host found by itself last, as optimize_costs tells it; for stop_optimizer."),
                told("error", Kind::Text, "Why it could not be done."),
            ])
            // A cost that is booked twice counts twice.
            .effect(Effect::Effectful)
            .requires::<Allocation>("allocation")
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::optimizer)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        work::check(setup, OPERATIONS)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        work::body(Self::spec().ports, self.outputs, cx, OPERATIONS, run)
    }
}

fn run(allocation: &Allocation, given: &Given) -> Result<Told> {
    match given.operation.as_str() {
        "record_cost" => record(allocation, given),
        "optimize_costs" => optimize(allocation, given),
        "get_spot_recommendations" => {
            let edges = given.names("edge_nodes")?;
            let offers = ask(allocation, given, |costs| costs.spot_recommendations(&edges))?;
            let savings = total(offers.iter().map(|offer| offer.potential_savings));
            let share = mean(offers.iter().map(|offer| offer.savings_percentage));
            Ok(recommended("spot_recommendations", readable(&offers)?, offers.len(), savings, share))
        }
        "get_reservation_recommendations" => {
            let providers = given.choices::<Provider>("providers", PROVIDERS)?;
            let offers = ask(allocation, given, |costs| costs.reservation_recommendations(&providers))?;
            let savings = total(offers.iter().map(|offer| offer.total_savings));
            let share = mean(
                offers.iter().map(|offer| (1.0 - offer.monthly_cost / offer.on_demand_equivalent) * 100.0),
            );
            Ok(recommended("reservation_recommendations", readable(&offers)?, offers.len(), savings, share))
        }
        "calculate_roi" => {
            let (id, cost) = (given.whole("optimization_id")?, given.needed("implementation_cost")?);
            let analysis = allocation.costs(|costs, _| costs.calculate_roi(id, cost))?;
            Ok(vec![("roi_analysis", readable(&analysis)?)])
        }
        "get_cost_forecast" => {
            let (months, optimized) = (given.whole("forecast_months")?, given.wants("include_optimizations"));
            let forecast = allocation.costs(|costs, now| {
                costs.forget_old(now);
                costs.cost_forecast(months, optimized)
            });
            Ok(vec![("cost_forecast", forecast_in_sum(readable(&forecast)?, months))])
        }
        "start_optimizer" => {
            work::start(allocation, given, Routine::Saving, "optimization_interval", optimize)?;
            Ok(vec![("optimizer_active", true.into())])
        }
        _ => Ok(work::stop(allocation, Routine::Saving, "optimizer_active")),
    }
}

/// A forecast with the number of its months and its sums.
fn forecast_in_sum(forecast: Value, months: u32) -> Value {
    let number = |name| forecast.get(name).and_then(Value::as_f64).unwrap_or_default();
    let (baseline, savings) = (number("total_baseline_cost"), number("total_projected_savings"));
    let percentage = if baseline > 0.0 { savings / baseline * 100.0 } else { 0.0 };
    let mut forecast = forecast.into_map().unwrap_or_default();
    forecast.insert("forecast_months", months);
    forecast.insert("total_optimized_cost", baseline - savings);
    forecast.insert("savings_percentage", percentage);
    forecast.into()
}

fn recommended(name: &'static str, offers: Value, count: usize, savings: f64, percentage: f64) -> Told {
    vec![
        (name, offers),
        ("recommendation_count", count.into()),
        ("total_potential_savings", savings.into()),
        ("average_savings_percentage", percentage.into()),
    ]
}

/// Asks the optimizer with the thresholds of this node; they count for what it asks alone.
fn ask<T>(allocation: &Allocation, given: &Given, work: impl FnOnce(&mut CostOptimizer) -> T) -> Result<T> {
    let risk_tolerance = given.choice::<RiskTolerance>("risk_tolerance", TOLERANCES)?.unwrap_or_default();
    let (savings_threshold, cost_history_days) =
        (given.needed("savings_threshold")?, given.whole("cost_history_days")?);
    allocation.costs(|costs, now| {
        let known = costs.settings().clone();
        costs.set_settings(OptimizerSettings {
            risk_tolerance,
            savings_threshold,
            cost_history_days,
            ..known
        })?;
        costs.forget_old(now);
        Ok(work(costs))
    })
}

fn optimize(allocation: &Allocation, given: &Given) -> Result<Told> {
    let strategy = given.choice::<CostStrategy>("strategy", STRATEGIES)?.unwrap_or_default();
    let edges = given.names("edge_nodes")?;
    let found = ask(allocation, given, |costs| costs.optimize_costs(strategy, &edges))?;
    let savings = total(found.iter().map(|found| found.estimated_savings));
    Ok(vec![
        ("optimizations", readable(&found)?),
        ("optimization_count", found.len().into()),
        ("total_savings", savings.into()),
        ("average_savings_percentage", mean(found.iter().map(|found| found.savings_percentage)).into()),
    ])
}

fn record(allocation: &Allocation, given: &Given) -> Result<Told> {
    let key = given.key()?;
    let machine = given.get("machine").map(from_value::<Machine>).transpose().map_err(|error| {
        Error::invalid("resources.machine", error.message().to_owned())
            .at("machine")
            .with_hint("give `region` and `instance_type`, as the price table names them")
    })?;
    let record = CostRecord {
        provider: given.choice("provider", PROVIDERS)?.unwrap_or(Provider::Aws),
        instance_type: given.choice::<Pricing>("instance_type", TERMS)?.unwrap_or_default(),
        cost_per_hour: given.needed("cost_per_hour")?,
        usage_hours: given.needed("usage_hours")?,
        currency: given.text("currency").unwrap_or("USD").to_owned(),
        machine,
        cpu_used: given.needed("cpu_used")?,
        memory_used: given.needed("memory_used")?,
    };
    let cost_history_days = given.whole("cost_history_days")?;
    let (now, total) = allocation.costs(|costs, now| {
        let (known, currency) = (costs.settings().clone(), record.currency.clone());
        costs.set_settings(OptimizerSettings { cost_history_days, currency, ..known })?;
        costs.record_cost(&key, now, &record).map(|total| (now, total))
    })?;
    let mut metric = value!({
        "timestamp": (time(now)),
        "edge_node": (key.edge_node()),
        "resource_type": (key.resource_type()),
        "provider": (readable(&record.provider)?),
        "instance_type": (readable(&record.instance_type)?),
        "cost_per_hour": (record.cost_per_hour),
        "usage_hours": (record.usage_hours),
        "total_cost": (total),
        "currency": (record.currency),
    });
    if given.form.is_sdk()
        && let Value::Map(fields) = &mut metric
    {
        Arc::make_mut(fields).insert("metadata", Map::new());
    }
    Ok(vec![("cost_recorded", true.into()), ("total_cost", total.into()), ("cost_metric", metric)])
}
