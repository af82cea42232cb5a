//! The daily costs and peak usage of one resource.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::{CostRecord, Machine, Pricing, Provider};

const DAY_MICROS: i64 = 86_400 * 1_000_000;

/// The cost history of one resource.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CostLedger {
    pub(crate) provider: Provider,
    pub(crate) pricing: Pricing,
    pub(crate) machine: Option<Machine>,
    days: VecDeque<DailyCost>,
}

/// The totals and peaks of one day.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct DailyCost {
    pub(crate) day: i64,
    pub(crate) cost: f64,
    pub(crate) hours: f64,
    cpu: f64,
    memory: f64,
}

impl CostLedger {
    pub(crate) fn new(record: &CostRecord) -> Self {
        Self {
            provider: record.provider,
            pricing: record.instance_type,
            machine: record.machine.clone(),
            days: VecDeque::new(),
        }
    }

    /// Adds a record that ends at `at`. Spreads it over the days that its hours cover, so that a monthly bill does not
    /// count as one day. Returns false if the record is older than the retained days.
    pub(crate) fn add_record(&mut self, at: i64, record: &CostRecord, retention_days: usize) -> bool {
        let last = at.div_euclid(DAY_MICROS);
        let days = (record.usage_hours / 24.0).ceil().max(1.0);
        let hours = record.usage_hours / days;
        if !self.add_to_day(last, record, hours, retention_days) {
            return false;
        }
        for age in 1..(days as i64).min(retention_days as i64) {
            self.add_to_day(last - age, record, hours, retention_days);
        }
        self.provider = record.provider;
        self.pricing = record.instance_type;
        if record.machine.is_some() {
            self.machine.clone_from(&record.machine);
        }
        true
    }

    /// Adds `hours` of a record to `day`. Returns false if `day` is older than the retained days.
    fn add_to_day(&mut self, day: i64, record: &CostRecord, hours: f64, retention_days: usize) -> bool {
        let index = match self.days.binary_search_by_key(&day, |entry| entry.day) {
            Ok(index) => index,
            Err(0) if self.days.len() >= retention_days => return false,
            Err(mut index) => {
                if self.days.len() >= retention_days {
                    self.days.pop_front();
                    index -= 1;
                }
                self.days.insert(index, DailyCost { day, cost: 0.0, hours: 0.0, cpu: 0.0, memory: 0.0 });
                index
            }
        };
        let totals = &mut self.days[index];
        totals.cost += record.cost_per_hour * hours;
        totals.hours += hours;
        totals.cpu = totals.cpu.max(record.cpu_used);
        totals.memory = totals.memory.max(record.memory_used);
        true
    }

    /// Removes the days outside the last `retention_days` before `at`. Returns false if no day remains.
    pub(crate) fn expire(&mut self, at: i64, retention_days: usize) -> bool {
        let last_expired = at.div_euclid(DAY_MICROS) - retention_days as i64;
        self.days.retain(|day| day.day > last_expired);
        !self.days.is_empty()
    }

    pub(crate) fn days(&self) -> impl Iterator<Item = &DailyCost> {
        self.days.iter()
    }

    /// Returns the total cost and the total hours.
    pub(crate) fn totals(&self) -> (f64, f64) {
        self.days.iter().fold((0.0, 0.0), |(cost, hours), day| (cost + day.cost, hours + day.hours))
    }

    /// Returns the hours of use per 730-hour month, extrapolated from the days between the first and the last record.
    pub(crate) fn monthly_hours(&self) -> f64 {
        let span =
            self.days.back().zip(self.days.front()).map_or(1, |(last, first)| last.day - first.day + 1);
        self.totals().1 / span as f64 * 730.0 / 24.0
    }

    /// Returns the peak usage of cores and memory, if both are recorded.
    pub(crate) fn peaks(&self) -> Option<(f64, f64)> {
        let peaks = self
            .days
            .iter()
            .fold((0.0_f64, 0.0_f64), |(cpu, memory), day| (cpu.max(day.cpu), memory.max(day.memory)));
        (peaks.0 > 0.0 && peaks.1 > 0.0).then_some(peaks)
    }

    pub(crate) fn is_valid(&self, retention_days: usize) -> bool {
        let values = self.days.iter().flat_map(|day| [day.cost, day.hours, day.cpu, day.memory]);
        let ordered =
            self.days.iter().zip(self.days.iter().skip(1)).all(|(early, late)| early.day < late.day);
        let names_valid = self.machine.as_ref().is_none_or(Machine::has_valid_names);
        names_valid
            && (1..=retention_days).contains(&self.days.len())
            && ordered
            && values.into_iter().all(f64::is_finite)
    }
}
