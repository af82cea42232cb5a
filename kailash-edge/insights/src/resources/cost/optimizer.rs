//! The cost optimizer: records the costs of resources and compares them with the price table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ledger::CostLedger;
use super::report::{Optimization, Setup};
use super::{CostError, CostRecord, CostStrategy, Machine, OptimizerSettings, Price, PriceTable, Pricing};
use crate::resources::ResourceKey;

/// The length of a month in cloud billing.
pub(super) const HOURS_PER_MONTH: f64 = 730.0;

/// Records costs and finds savings.
#[derive(Clone, Debug)]
pub struct CostOptimizer {
    pub(super) settings: OptimizerSettings,
    prices: PriceTable,
    pub(super) ledgers: BTreeMap<ResourceKey, CostLedger>,
    /// The latest optimization of each resource.
    pub(super) optimizations: BTreeMap<ResourceKey, Optimization>,
    next_optimization: u64,
}

/// The state that [`CostOptimizer::save`] returns and [`CostOptimizer::restore`] accepts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedCosts {
    ledgers: Vec<(ResourceKey, CostLedger)>,
    next_optimization: u64,
}

impl CostOptimizer {
    /// Creates an optimizer without recorded costs. It ignores rows of `prices` whose currency differs from that in
    /// `settings`.
    ///
    /// # Errors
    /// [`CostError::Settings`].
    pub fn new(settings: OptimizerSettings, prices: PriceTable) -> Result<Self, CostError> {
        settings.validate()?;
        let ledgers = BTreeMap::new();
        let optimizations = BTreeMap::new();
        Ok(Self { settings, prices, ledgers, optimizations, next_optimization: 1 })
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &OptimizerSettings {
        &self.settings
    }

    /// Replaces the settings. `cost_history_days` only grows, so no recorded day is lost.
    ///
    /// # Errors
    /// [`CostError::Settings`], or [`CostError::Currency`] if the currency changes while costs are recorded.
    pub fn set_settings(&mut self, settings: OptimizerSettings) -> Result<(), CostError> {
        settings.validate()?;
        if settings.currency != self.settings.currency && !self.ledgers.is_empty() {
            return Err(CostError::Currency { expected: self.settings.currency.clone() });
        }
        let cost_history_days = settings.cost_history_days.max(self.settings.cost_history_days);
        self.settings = OptimizerSettings { cost_history_days, ..settings };
        Ok(())
    }

    /// Records a cost of `key` at `at`, in microseconds since the Unix epoch. Returns the total cost of the record.
    ///
    /// # Errors
    /// Any [`CostError`] except `Settings`, `Unknown` and `Damaged`.
    pub fn record_cost(&mut self, key: &ResourceKey, at: i64, record: &CostRecord) -> Result<f64, CostError> {
        record.validate()?;
        if record.currency != self.settings.currency {
            return Err(CostError::Currency { expected: self.settings.currency.clone() });
        }
        if !self.ledgers.contains_key(key) && self.ledgers.len() >= self.settings.resource_limit {
            return Err(CostError::Full { limit: self.settings.resource_limit });
        }
        let ledger = self.ledgers.entry(key.clone()).or_insert_with(|| CostLedger::new(record));
        if !ledger.add_record(at, record, self.settings.cost_history_days as usize) {
            return Err(CostError::Late);
        }
        Ok(record.cost_per_hour * record.usage_hours)
    }

    /// Removes the days that are more than `cost_history_days` before `at`, and the resources that have no days left.
    pub fn forget_old(&mut self, at: i64) {
        let retention_days = self.settings.cost_history_days as usize;
        self.ledgers.retain(|_, ledger| ledger.expire(at, retention_days));
        self.optimizations.retain(|key, _| self.ledgers.contains_key(key));
    }

    /// Returns the best saving of each resource, if it reaches the threshold, largest first. An empty `edge_nodes`
    /// selects all edge nodes. Earlier results for other resources remain available, and an unchanged recommendation
    /// retains its id.
    pub fn optimize_costs(&mut self, strategy: CostStrategy, edge_nodes: &[&str]) -> Vec<Optimization> {
        let selected = |key: &ResourceKey| edge_nodes.is_empty() || edge_nodes.contains(&key.edge_node());
        let mut results = Vec::new();
        for (key, ledger) in &self.ledgers {
            if selected(key) {
                results.extend(self.best_saving(key, ledger, strategy));
            }
        }
        results.sort_by(|left, right| right.estimated_savings.total_cmp(&left.estimated_savings));
        for optimization in &mut results {
            let previous = self.optimizations.get(&optimization.key);
            let unchanged =
                previous.filter(|previous| previous.recommended_setup == optimization.recommended_setup);
            optimization.optimization_id =
                unchanged.map_or(self.next_optimization, |unchanged| unchanged.optimization_id);
            self.next_optimization += u64::from(unchanged.is_none());
        }
        self.optimizations.retain(|key, _| !selected(key));
        self.optimizations.extend(results.iter().map(|result| (result.key.clone(), result.clone())));
        results
    }

    fn best_saving(
        &self,
        key: &ResourceKey,
        ledger: &CostLedger,
        strategy: CostStrategy,
    ) -> Option<Optimization> {
        let (cost, hours) = ledger.totals();
        let monthly_hours = ledger.monthly_hours();
        let per_hour = cost / hours;
        if !(hours > 0.0 && cost > 0.0) {
            return None;
        }
        let monthly_spend = monthly_hours * per_hour;
        let offers = self.candidate_machines(ledger, strategy).flat_map(|price| {
            let terms = self.allowed_pricing(price, strategy).into_iter();
            terms.map(move |(pricing, hourly, risk)| (price, pricing, hourly, risk))
        });
        // A reserved machine is billed for every hour, the others only while in use.
        let monthly = |pricing, hourly: f64| {
            if pricing == Pricing::Reserved { hourly * HOURS_PER_MONTH } else { hourly * monthly_hours }
        };
        let best =
            offers.min_by(|left, right| monthly(left.1, left.2).total_cmp(&monthly(right.1, right.2)))?;
        let (price, pricing, hourly, risk) = best;
        let savings = monthly_spend - monthly(pricing, hourly);
        let share = savings / monthly_spend;
        if share < self.settings.savings_threshold {
            return None;
        }
        let mut reasoning = vec![format!(
            "{key} costs {monthly_spend:.2} {} a month; {} as {} would cost {:.2}",
            self.settings.currency,
            price.instance_type,
            pricing.name(),
            monthly(pricing, hourly)
        )];
        reasoning.extend(ledger.peaks().map(|(cpu, memory)| {
            let Price { cpu: cores, memory: size, .. } = price;
            format!("at most {cpu:.2} cores and {memory:.2} GiB were in use; it has {cores} and {size}")
        }));
        reasoning.push(format!("prices of {} ({})", self.prices.date, self.prices.source));
        let current_setup = Setup {
            machine: ledger.machine.clone(),
            provider: ledger.provider,
            instance_type: ledger.pricing,
            cost_per_hour: per_hour,
        };
        let machine = Machine { region: price.region.clone(), instance_type: price.instance_type.clone() };
        let recommended_setup = Setup {
            machine: Some(machine),
            provider: price.provider,
            instance_type: pricing,
            cost_per_hour: hourly,
        };
        Some(Optimization {
            optimization_id: 0,
            key: key.clone(),
            current_setup,
            recommended_setup,
            estimated_savings: savings,
            savings_percentage: share * 100.0,
            risk,
            reasoning,
        })
    }

    /// Returns the machines of the same provider and region that can handle the peaks. Without recorded peaks, returns
    /// only the current machine.
    fn candidate_machines<'a>(
        &'a self,
        ledger: &'a CostLedger,
        strategy: CostStrategy,
    ) -> impl Iterator<Item = &'a Price> {
        let current = self.current_price(ledger);
        let needs =
            ledger.peaks().map(|(cpu, memory)| (cpu * strategy.headroom(), memory * strategy.headroom()));
        self.prices.prices.iter().filter(move |price| {
            let Some(current) = current else { return false };
            let same_region = price.provider == current.provider && price.region == current.region;
            let smaller = price.cpu < current.cpu || price.memory < current.memory;
            let fits = match needs {
                Some((cpu, memory)) => price.cpu >= cpu && price.memory >= memory,
                None => price.instance_type == current.instance_type,
            };
            same_region
                && fits
                && price.currency == self.settings.currency
                && !(strategy.forbids_downsizing() && smaller)
        })
    }

    pub(super) fn current_price(&self, ledger: &CostLedger) -> Option<&Price> {
        let machine = ledger.machine.as_ref()?;
        let price = self.prices.find(ledger.provider, &machine.region, &machine.instance_type);
        price.filter(|price| price.currency == self.settings.currency)
    }

    /// Returns the pricing models that the strategy and risk tolerance allow, each with its price and risk.
    fn allowed_pricing(&self, price: &Price, strategy: CostStrategy) -> Vec<(Pricing, f64, f64)> {
        let spot = price
            .spot
            .filter(|_| strategy.allows_spot())
            .map(|hourly| (Pricing::Spot, hourly, price.interruption.unwrap_or(1.0)));
        let reserved = price.reserved.map(|hourly| (Pricing::Reserved, hourly, 0.0));
        let all = [Some((Pricing::OnDemand, price.on_demand, 0.0)), spot, reserved];
        let max_risk = self.settings.risk_tolerance.max_interruption_risk();
        all.into_iter().flatten().filter(|(_, _, risk)| *risk <= max_risk).collect()
    }

    /// Returns the recorded costs, to persist across a restart.
    #[must_use]
    pub fn save(&self) -> SavedCosts {
        let ledgers = self.ledgers.iter().map(|(key, ledger)| (key.clone(), ledger.clone())).collect();
        SavedCosts { ledgers, next_optimization: self.next_optimization }
    }

    /// Restores an optimizer from saved costs.
    ///
    /// # Errors
    /// [`CostError::Settings`], [`CostError::Full`] and [`CostError::Damaged`].
    pub fn restore(
        settings: OptimizerSettings,
        prices: PriceTable,
        saved: SavedCosts,
    ) -> Result<Self, CostError> {
        let mut optimizer = Self::new(settings, prices)?;
        if saved.ledgers.len() > optimizer.settings.resource_limit {
            return Err(CostError::Full { limit: optimizer.settings.resource_limit });
        }
        let retention_days = optimizer.settings.cost_history_days as usize;
        if let Some((key, _)) = saved.ledgers.iter().find(|(_, ledger)| !ledger.is_valid(retention_days)) {
            return Err(CostError::Damaged { key: key.clone() });
        }
        optimizer.ledgers = saved.ledgers.into_iter().collect();
        optimizer.next_optimization = saved.next_optimization;
        Ok(optimizer)
    }
}
