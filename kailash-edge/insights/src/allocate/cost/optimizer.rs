//! The cost optimizer: keeps account of what resources cost, and compares it with the price table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ledger::Ledger;
use super::report::{Optimization, Setup};
use super::{CostError, CostRecord, CostStrategy, Machine, OptimizerSettings, Price, PriceTable, Pricing};
use crate::allocate::ResourceKey;

/// Hours in a month, as clouds bill it.
pub(super) const MONTH: f64 = 730.0;

/// Keeps the accounts and finds savings.
#[derive(Clone, Debug)]
pub struct CostOptimizer {
    pub(super) settings: OptimizerSettings,
    prices: PriceTable,
    pub(super) ledgers: BTreeMap<ResourceKey, Ledger>,
    /// The newest for each resource.
    pub(super) found: BTreeMap<ResourceKey, Optimization>,
    next_optimization: u64,
}

/// What [`CostOptimizer::save`] hands out and [`CostOptimizer::restore`] takes back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedCosts {
    ledgers: Vec<(ResourceKey, Ledger)>,
    next_optimization: u64,
}

impl CostOptimizer {
    /// An optimizer with empty accounts. Rows of `prices` in other currencies than the settings' are not used.
    ///
    /// # Errors
    /// [`CostError::Settings`].
    pub fn new(settings: OptimizerSettings, prices: PriceTable) -> Result<Self, CostError> {
        settings.validate()?;
        let (ledgers, found) = (BTreeMap::new(), BTreeMap::new());
        Ok(Self { settings, prices, ledgers, found, next_optimization: 1 })
    }

    /// The settings.
    #[must_use]
    pub fn settings(&self) -> &OptimizerSettings {
        &self.settings
    }

    /// Goes on with other settings. Days that are kept stay kept: `cost_history_days` only grows.
    ///
    /// # Errors
    /// [`CostError::Settings`], and [`CostError::Currency`] for another currency while there are accounts.
    pub fn set_settings(&mut self, settings: OptimizerSettings) -> Result<(), CostError> {
        settings.validate()?;
        if settings.currency != self.settings.currency && !self.ledgers.is_empty() {
            return Err(CostError::Currency { expected: self.settings.currency.clone() });
        }
        let cost_history_days = settings.cost_history_days.max(self.settings.cost_history_days);
        self.settings = OptimizerSettings { cost_history_days, ..settings };
        Ok(())
    }

    /// Books what `key` cost at `at`, in microseconds since the Unix epoch. Answers with the record's total cost.
    ///
    /// # Errors
    /// All of [`CostError`] but `Settings`, `Unknown` and `Damaged`.
    pub fn record_cost(&mut self, key: &ResourceKey, at: i64, record: &CostRecord) -> Result<f64, CostError> {
        record.validate()?;
        if record.currency != self.settings.currency {
            return Err(CostError::Currency { expected: self.settings.currency.clone() });
        }
        if !self.ledgers.contains_key(key) && self.ledgers.len() >= self.settings.resource_limit {
            return Err(CostError::Full { limit: self.settings.resource_limit });
        }
        let ledger = self.ledgers.entry(key.clone()).or_insert_with(|| Ledger::new(record));
        if !ledger.book(at, record, self.settings.cost_history_days as usize) {
            return Err(CostError::Late);
        }
        Ok(record.cost_per_hour * record.usage_hours)
    }

    /// Forgets days that are longer ago at `at` than the settings say, and resources without any other.
    pub fn forget_old(&mut self, at: i64) {
        let kept = self.settings.cost_history_days as usize;
        self.ledgers.retain(|_, ledger| ledger.age(at, kept));
        self.found.retain(|key, _| self.ledgers.contains_key(key));
    }

    /// The best saving for each resource that reaches the threshold, the largest first. `edge_nodes` empty means all. What was
    /// found for other resources stays known, and advice that is still the same keeps its number.
    pub fn optimize_costs(&mut self, strategy: CostStrategy, edge_nodes: &[&str]) -> Vec<Optimization> {
        let asked = |key: &ResourceKey| edge_nodes.is_empty() || edge_nodes.contains(&key.edge_node());
        let mut found = Vec::new();
        for (key, ledger) in &self.ledgers {
            if asked(key) {
                found.extend(self.best_saving(key, ledger, strategy));
            }
        }
        found.sort_by(|left, right| right.estimated_savings.total_cmp(&left.estimated_savings));
        for optimization in &mut found {
            let known = self.found.get(&optimization.key);
            let same = known.filter(|known| known.recommended_setup == optimization.recommended_setup);
            optimization.optimization_id = same.map_or(self.next_optimization, |same| same.optimization_id);
            self.next_optimization += u64::from(same.is_none());
        }
        self.found.retain(|key, _| !asked(key));
        self.found.extend(found.iter().map(|found| (found.key.clone(), found.clone())));
        found
    }

    fn best_saving(
        &self,
        key: &ResourceKey,
        ledger: &Ledger,
        strategy: CostStrategy,
    ) -> Option<Optimization> {
        let (cost, hours) = ledger.sums();
        let (monthly_hours, per_hour) = (ledger.monthly_hours(), cost / hours);
        if !(hours > 0.0 && cost > 0.0) {
            return None;
        }
        let spent = monthly_hours * per_hour;
        let offers = self.suitable(ledger, strategy).flat_map(|price| {
            let terms = self.terms(price, strategy).into_iter();
            terms.map(move |(pricing, hourly, risk)| (price, pricing, hourly, risk))
        });
        // A reserved machine is paid for all hours, the others while in use.
        let monthly = |pricing, hourly: f64| {
            if pricing == Pricing::Reserved { hourly * MONTH } else { hourly * monthly_hours }
        };
        let best =
            offers.min_by(|left, right| monthly(left.1, left.2).total_cmp(&monthly(right.1, right.2)))?;
        let (price, pricing, hourly, risk) = best;
        let savings = spent - monthly(pricing, hourly);
        let share = savings / spent;
        if share < self.settings.savings_threshold {
            return None;
        }
        let mut reasoning = vec![format!(
            "{key} costs {spent:.2} {} a month; {} as {} would cost {:.2}",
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

    /// Machines of the same provider and region with room for the peaks; only the same machine if no peaks are known.
    fn suitable<'a>(&'a self, ledger: &'a Ledger, strategy: CostStrategy) -> impl Iterator<Item = &'a Price> {
        let current = self.current_price(ledger);
        let needs =
            ledger.peaks().map(|(cpu, memory)| (cpu * strategy.headroom(), memory * strategy.headroom()));
        self.prices.prices.iter().filter(move |price| {
            let Some(current) = current else { return false };
            let same_place = price.provider == current.provider && price.region == current.region;
            let smaller = price.cpu < current.cpu || price.memory < current.memory;
            let fits = match needs {
                Some((cpu, memory)) => price.cpu >= cpu && price.memory >= memory,
                None => price.instance_type == current.instance_type,
            };
            same_place
                && fits
                && price.currency == self.settings.currency
                && !(strategy.keeps_size() && smaller)
        })
    }

    pub(super) fn current_price(&self, ledger: &Ledger) -> Option<&Price> {
        let machine = ledger.machine.as_ref()?;
        let price = self.prices.find(ledger.provider, &machine.region, &machine.instance_type);
        price.filter(|price| price.currency == self.settings.currency)
    }

    /// The terms that strategy and risk tolerance allow, with price and risk.
    fn terms(&self, price: &Price, strategy: CostStrategy) -> Vec<(Pricing, f64, f64)> {
        let spot = price
            .spot
            .filter(|_| strategy.takes_spot())
            .map(|hourly| (Pricing::Spot, hourly, price.interruption.unwrap_or(1.0)));
        let reserved = price.reserved.map(|hourly| (Pricing::Reserved, hourly, 0.0));
        let all = [Some((Pricing::OnDemand, price.on_demand, 0.0)), spot, reserved];
        let tolerated = self.settings.risk_tolerance.interruption();
        all.into_iter().flatten().filter(|(_, _, risk)| *risk <= tolerated).collect()
    }

    /// The accounts, to be kept over a restart.
    #[must_use]
    pub fn save(&self) -> SavedCosts {
        let ledgers = self.ledgers.iter().map(|(key, ledger)| (key.clone(), ledger.clone())).collect();
        SavedCosts { ledgers, next_optimization: self.next_optimization }
    }

    /// An optimizer that goes on with saved accounts.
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
        let kept = optimizer.settings.cost_history_days as usize;
        if let Some((key, _)) = saved.ledgers.iter().find(|(_, ledger)| !ledger.is_sound(kept)) {
            return Err(CostError::Damaged { key: key.clone() });
        }
        optimizer.ledgers = saved.ledgers.into_iter().collect();
        optimizer.next_optimization = saved.next_optimization;
        Ok(optimizer)
    }
}
