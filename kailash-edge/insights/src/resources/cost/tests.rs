//! Tests of the cost optimizer through its public API, with fictional prices.

use super::*;
use crate::resources::ResourceKey;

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

fn recommended(strategy: CostStrategy, risk_tolerance: RiskTolerance) -> (String, Pricing) {
    let settings = OptimizerSettings { risk_tolerance, ..OptimizerSettings::default() };
    let setup = optimizer(settings, &record()).optimize_costs(strategy, &[]).remove(0).recommended_setup;
    (setup.machine.unwrap().instance_type, setup.instance_type)
}

#[test]
fn recommendation_depends_on_strategy_and_risk_tolerance() {
    let small = |pricing| ("small".to_owned(), pricing);
    assert_eq!(recommended(CostStrategy::MinimizeCost, RiskTolerance::High), small(Pricing::Spot));
    // Spot is too risky for the small machine but not for the middle one, and the best offers for both cost the same.
    assert_eq!(recommended(CostStrategy::BalanceCostPerformance, RiskTolerance::Medium).0, "small");
    assert_eq!(recommended(CostStrategy::PredictableCost, RiskTolerance::High), small(Pricing::Reserved));
    assert_eq!(recommended(CostStrategy::RiskAverse, RiskTolerance::High).0, "middle");
    assert_eq!(
        recommended(CostStrategy::MaximizePerformance, RiskTolerance::Low),
        ("large".to_owned(), Pricing::Reserved)
    );
}

#[test]
fn reservation_is_recommended_only_above_break_even() {
    let busy = optimizer(OptimizerSettings::default(), &record()).reservation_recommendations(&[]);
    assert!((busy[0].utilization_requirement - 0.6).abs() < 1e-9);
    assert!((busy[0].total_savings - 8.0 * 0.4 * 730.0 * 12.0).abs() < 1e-6);
    let idle = CostRecord { usage_hours: 12.0, ..record() };
    assert!(optimizer(OptimizerSettings::default(), &idle).reservation_recommendations(&[]).is_empty());
}

#[test]
fn spot_recommendation_reports_the_risk() {
    let offers = optimizer(OptimizerSettings::default(), &record()).spot_recommendations(&["berlin"]);
    assert_eq!(offers[0].interruption_risk, Some(0.5));
    assert!((offers[0].savings_percentage - 70.0).abs() < 1e-9);
    assert!(offers[0].recommended_strategy.starts_with("only for work that can be repeated"));
}

#[test]
fn roi_follows_from_savings_and_implementation_cost() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    let optimization = optimizer.optimize_costs(CostStrategy::PredictableCost, &[]).remove(0);
    let roi =
        optimizer.calculate_roi(optimization.optimization_id, optimization.estimated_savings * 3.0).unwrap();
    assert!((roi.payback_months - 3.0).abs() < 1e-9);
    assert!((roi.roi_percentage.unwrap() - 300.0).abs() < 1e-9);
    assert_eq!(optimizer.calculate_roi(99, 0.0), Err(CostError::Unknown { optimization_id: 99 }));
}

#[test]
fn optimization_ids_survive_requests_for_other_edge_nodes() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    let oslo = ResourceKey::new("oslo", "cpu").unwrap();
    optimizer.record_cost(&oslo, 0, &record()).unwrap();
    let mut optimize = |strategy, edge| optimizer.optimize_costs(strategy, &[edge]).remove(0).optimization_id;
    let berlin = optimize(CostStrategy::PredictableCost, "berlin");
    assert_ne!(optimize(CostStrategy::PredictableCost, "oslo"), berlin);
    assert_eq!(optimize(CostStrategy::PredictableCost, "berlin"), berlin, "the recommendation is unchanged");
    optimize(CostStrategy::MinimizeCost, "oslo");
    assert!(optimizer.calculate_roi(berlin, 1.0).is_ok());
}

#[test]
fn costs_expire_by_calendar_day() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    optimizer.optimize_costs(CostStrategy::MinimizeCost, &[]);
    optimizer.forget_old(48 * DAY);
    assert_eq!(optimizer.ledgers.values().map(|ledger| ledger.days().count()).collect::<Vec<_>>(), [1]);
    optimizer.forget_old(49 * DAY);
    assert!(optimizer.ledgers.is_empty() && optimizer.optimizations.is_empty());
}

#[test]
fn forecast_extends_constant_costs_and_subtracts_savings() {
    let mut optimizer = optimizer(OptimizerSettings::default(), &record());
    optimizer.optimize_costs(CostStrategy::MinimizeCost, &[]);
    let forecast = optimizer.cost_forecast(12, true);
    assert!((forecast.current_monthly_spend - 8.0 * 730.0).abs() < 1e-6);
    assert!((forecast.total_baseline_cost - 12.0 * 8.0 * 730.0).abs() < 1e-6);
    assert!(forecast.total_projected_savings > 0.8 * forecast.total_baseline_cost);
}

#[test]
fn monthly_bill_is_spread_over_its_days() {
    let mut optimizer = CostOptimizer::new(OptimizerSettings::default(), table()).unwrap();
    let key = ResourceKey::new("berlin", "cpu").unwrap();
    let bill = CostRecord { usage_hours: 720.0, ..record() };
    assert_eq!(optimizer.record_cost(&key, 40 * DAY, &bill), Ok(5760.0));
    assert!((optimizer.cost_forecast(1, false).current_monthly_spend - 8.0 * 730.0).abs() < 1e-6);
    let optimization = optimizer.optimize_costs(CostStrategy::MinimizeCost, &[]).remove(0);
    assert!(optimization.estimated_savings < 8.0 * 730.0, "{optimization:?}");
}

#[test]
fn invalid_records_are_rejected_and_old_days_are_evicted() {
    let mut optimizer = optimizer(OptimizerSettings { resource_limit: 1, ..Default::default() }, &record());
    let key = ResourceKey::new("berlin", "cpu").unwrap();
    for cost_per_hour in [f64::NAN, -1.0, f64::INFINITY, 1e300] {
        let rejected = optimizer.record_cost(&key, 0, &CostRecord { cost_per_hour, ..record() });
        assert!(matches!(rejected, Err(CostError::Amount { field: "cost_per_hour", .. })));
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
