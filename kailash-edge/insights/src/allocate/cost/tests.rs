//! A cost optimizer from the outside, with made-up prices.

use super::*;
use crate::allocate::ResourceKey;

const DAY: i64 = 86_400 * 1_000_000;

fn table() -> PriceTable {
    let row = |name: &str, size: u32, interruption: f64| {
        format!(
            "[[prices]]\nprovider = 'aws'\nregion = 'moon'\ninstance_type = '{name}'\ncpu = {size}\nmemory = {size}\n\
             on_demand = {size}.0\nspot = {}\ninterruption = {interruption}\nreserved = {}\ncurrency = 'USD'\n",
            f64::from(size) * 0.3,
            f64::from(size) * 0.6
        )
    };
    let rows = [row("small", 2, 0.5), row("middle", 4, 0.1), row("large", 8, 0.5)].concat();
    PriceTable::from_toml(&format!("version = 'test'\ndate = '2026-01-01'\nsource = 'made up'\n{rows}"))
        .unwrap()
}

fn record() -> CostRecord {
    CostRecord {
        provider: Provider::Aws,
        instance_type: Pricing::OnDemand,
        cost_per_hour: 8.0,
        usage_hours: 24.0,
        currency: "USD".to_owned(),
        machine: Some(Machine { region: "moon".to_owned(), instance_type: "large".to_owned() }),
        cpu_used: 1.5,
        memory_used: 1.5,
    }
}

fn optimizer(settings: OptimizerSettings, record: &CostRecord) -> CostOptimizer {
    let mut optimizer = CostOptimizer::new(settings, table()).unwrap();
    let key = ResourceKey::new("berlin", "cpu").unwrap();
    (0..20).for_each(|day| assert!(optimizer.record_cost(&key, day * DAY, record).is_ok()));
    optimizer
}

fn chosen(strategy: CostStrategy, risk_tolerance: RiskTolerance) -> (String, Pricing) {
    let settings = OptimizerSettings { risk_tolerance, ..OptimizerSettings::default() };
    let found = optimizer(settings, &record()).optimize_costs(strategy, &[]).remove(0).recommended_setup;
    (found.machine.unwrap().instance_type, found.instance_type)
}

#[test]
fn strategy_and_tolerance_decide_what_is_advised() {
    let small = |pricing| ("small".to_owned(), pricing);
    assert_eq!(chosen(CostStrategy::MinimizeCost, RiskTolerance::High), small(Pricing::Spot));
    // The small one is interrupted too often, the middle one is not, and both cost the same then.
    assert_eq!(chosen(CostStrategy::BalanceCostPerformance, RiskTolerance::Medium).0, "small");
    assert_eq!(chosen(CostStrategy::PredictableCost, RiskTolerance::High), small(Pricing::Reserved));
    assert_eq!(chosen(CostStrategy::RiskAverse, RiskTolerance::High).0, "middle");
    assert_eq!(
        chosen(CostStrategy::MaximizePerformance, RiskTolerance::Low),
        ("large".to_owned(), Pricing::Reserved)
    );
}

#[test]
fn a_reservation_pays_only_for_a_machine_that_is_used_enough() {
    let busy = optimizer(OptimizerSettings::default(), &record()).reservation_recommendations(&[]);
    assert!((busy[0].utilization_requirement - 0.6).abs() < 1e-9);
    assert!((busy[0].total_savings - 8.0 * 0.4 * 730.0 * 12.0).abs() < 1e-6);
    let idle = CostRecord { usage_hours: 12.0, ..record() };
    assert!(optimizer(OptimizerSettings::default(), &idle).reservation_recommendations(&[]).is_empty());
}

#[test]
fn spot_advice_names_the_risk() {
    let offers = optimizer(OptimizerSettings::default(), &record()).spot_recommendations(&["berlin"]);
    assert_eq!(offers[0].interruption_risk, Some(0.5));
    assert!((offers[0].savings_percentage - 70.0).abs() < 1e-9);
    assert!(offers[0].recommended_strategy.starts_with("only for work that can be repeated"));
}

#[test]
fn the_return_follows_from_savings_and_cost() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    let found = optimizer.optimize_costs(CostStrategy::PredictableCost, &[]).remove(0);
    let roi = optimizer.calculate_roi(found.optimization_id, found.estimated_savings * 3.0).unwrap();
    assert!((roi.payback_months - 3.0).abs() < 1e-9);
    assert!((roi.roi_percentage.unwrap() - 300.0).abs() < 1e-9);
    assert_eq!(optimizer.calculate_roi(99, 0.0), Err(CostError::Unknown { optimization_id: 99 }));
}

#[test]
fn what_was_found_stays_known_while_others_ask() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    let oslo = ResourceKey::new("oslo", "cpu").unwrap();
    optimizer.record_cost(&oslo, 0, &record()).unwrap();
    let mut ask = |strategy, edge| optimizer.optimize_costs(strategy, &[edge]).remove(0).optimization_id;
    let berlin = ask(CostStrategy::PredictableCost, "berlin");
    assert_ne!(ask(CostStrategy::PredictableCost, "oslo"), berlin);
    assert_eq!(ask(CostStrategy::PredictableCost, "berlin"), berlin, "it is the same advice");
    ask(CostStrategy::MinimizeCost, "oslo");
    assert!(optimizer.calculate_roi(berlin, 1.0).is_ok());
}

#[test]
fn costs_age_by_the_calendar() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    optimizer.optimize_costs(CostStrategy::MinimizeCost, &[]);
    optimizer.forget_old(48 * DAY);
    assert_eq!(optimizer.ledgers.values().map(|ledger| ledger.days().count()).collect::<Vec<_>>(), [1]);
    optimizer.forget_old(49 * DAY);
    assert!(optimizer.ledgers.is_empty() && optimizer.found.is_empty());
}

#[test]
fn constant_costs_go_on_and_optimizations_lower_them() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    optimizer.optimize_costs(CostStrategy::MinimizeCost, &[]);
    let forecast = optimizer.cost_forecast(12, true);
    assert!((forecast.current_monthly_spend - 8.0 * 730.0).abs() < 1e-6);
    assert!((forecast.total_baseline_cost - 12.0 * 8.0 * 730.0).abs() < 1e-6);
    assert!(forecast.total_projected_savings > 0.8 * forecast.total_baseline_cost);
}

#[test]
fn a_bill_for_a_month_costs_what_its_days_cost() {
    let mut optimizer = CostOptimizer::new(OptimizerSettings::default(), table()).unwrap();
    let key = ResourceKey::new("berlin", "cpu").unwrap();
    let bill = CostRecord { usage_hours: 720.0, ..record() };
    assert_eq!(optimizer.record_cost(&key, 40 * DAY, &bill), Ok(5760.0));
    assert!((optimizer.cost_forecast(1, false).current_monthly_spend - 8.0 * 730.0).abs() < 1e-6);
    let found = optimizer.optimize_costs(CostStrategy::MinimizeCost, &[]).remove(0);
    assert!(found.estimated_savings < 8.0 * 730.0, "{found:?}");
}

#[test]
fn bad_records_are_refused_and_old_days_make_room() {
    let mut optimizer = optimizer(OptimizerSettings { resource_limit: 1, ..Default::default() }, &record());
    let key = ResourceKey::new("berlin", "cpu").unwrap();
    for cost_per_hour in [f64::NAN, -1.0, f64::INFINITY, 1e300] {
        let refused = optimizer.record_cost(&key, 0, &CostRecord { cost_per_hour, ..record() });
        assert!(matches!(refused, Err(CostError::Amount { field: "cost_per_hour", .. })));
    }
    let euros = CostRecord { currency: "EUR".to_owned(), ..record() };
    assert_eq!(
        optimizer.record_cost(&key, 0, &euros),
        Err(CostError::Currency { expected: "USD".to_owned() })
    );
    let other = ResourceKey::new("oslo", "cpu").unwrap();
    assert_eq!(optimizer.record_cost(&other, 0, &record()), Err(CostError::Full { limit: 1 }));
    (20..60).for_each(|day| assert!(optimizer.record_cost(&key, day * DAY, &record()).is_ok()));
    assert_eq!(optimizer.record_cost(&key, 0, &record()), Err(CostError::Late));
    let saved = serde_json::from_str(&serde_json::to_string(&optimizer.save()).unwrap()).unwrap();
    let restored = CostOptimizer::restore(OptimizerSettings::default(), table(), saved).unwrap();
    assert_eq!(restored.cost_forecast(3, false), optimizer.cost_forecast(3, false));
}
