//! What one resource cost, day by day, and the most it used.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::{CostRecord, Machine, Pricing, Provider};

const DAY_MICROS: i64 = 86_400 * 1_000_000;

/// The account of one resource.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Ledger {
    pub(crate) provider: Provider,
    pub(crate) pricing: Pricing,
    pub(crate) machine: Option<Machine>,
    days: VecDeque<Day>,
}

/// One day's sums and peaks.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Day {
    pub(crate) day: i64,
    pub(crate) cost: f64,
    pub(crate) hours: f64,
    cpu: f64,
    memory: f64,
}

impl Ledger {
    pub(crate) fn new(record: &CostRecord) -> Self {
        Self {
            provider: record.provider,
            pricing: record.instance_type,
            machine: record.machine.clone(),
            days: VecDeque::new(),
        }
    }

    /// Books a record that ends at `at`, on as many days as its hours take: a bill for a month is not what a day costs. False if
    /// it is older than the `kept` days.
    pub(crate) fn book(&mut self, at: i64, record: &CostRecord, kept: usize) -> bool {
        let last = at.div_euclid(DAY_MICROS);
        let days = (record.usage_hours / 24.0).ceil().max(1.0);
        let hours = record.usage_hours / days;
        if !self.book_day(last, record, hours, kept) {
            return false;
        }
        for age in 1..(days as i64).min(kept as i64) {
            self.book_day(last - age, record, hours, kept);
        }
        (self.provider, self.pricing) = (record.provider, record.instance_type);
        if record.machine.is_some() {
            self.machine.clone_from(&record.machine);
        }
        true
    }

    /// False if `day` is older than the `kept` days.
    fn book_day(&mut self, day: i64, record: &CostRecord, hours: f64, kept: usize) -> bool {
        let place = match self.days.binary_search_by_key(&day, |known| known.day) {
            Ok(place) => place,
            Err(0) if self.days.len() >= kept => return false,
            Err(mut place) => {
                if self.days.len() >= kept {
                    self.days.pop_front();
                    place -= 1;
                }
                self.days.insert(place, Day { day, cost: 0.0, hours: 0.0, cpu: 0.0, memory: 0.0 });
                place
            }
        };
        let booked = &mut self.days[place];
        booked.cost += record.cost_per_hour * hours;
        booked.hours += hours;
        booked.cpu = booked.cpu.max(record.cpu_used);
        booked.memory = booked.memory.max(record.memory_used);
        true
    }

    /// Forgets days that are no longer among the last `kept` before `at`; false if none is left.
    pub(crate) fn age(&mut self, at: i64, kept: usize) -> bool {
        let newest_gone = at.div_euclid(DAY_MICROS) - kept as i64;
        self.days.retain(|day| day.day > newest_gone);
        !self.days.is_empty()
    }

    pub(crate) fn days(&self) -> impl Iterator<Item = &Day> {
        self.days.iter()
    }

    /// Sums of cost and hours.
    pub(crate) fn sums(&self) -> (f64, f64) {
        self.days.iter().fold((0.0, 0.0), |(cost, hours), day| (cost + day.cost, hours + day.hours))
    }

    /// Hours of use in a month of 730 hours, from the days between the first and the last record.
    pub(crate) fn monthly_hours(&self) -> f64 {
        let span =
            self.days.back().zip(self.days.front()).map_or(1, |(last, first)| last.day - first.day + 1);
        self.sums().1 / span as f64 * 730.0 / 24.0
    }

    /// The most cores and memory that were in use, if known.
    pub(crate) fn peaks(&self) -> Option<(f64, f64)> {
        let peaks = self
            .days
            .iter()
            .fold((0.0_f64, 0.0_f64), |(cpu, memory), day| (cpu.max(day.cpu), memory.max(day.memory)));
        (peaks.0 > 0.0 && peaks.1 > 0.0).then_some(peaks)
    }

    pub(crate) fn is_sound(&self, kept: usize) -> bool {
        let figures = self.days.iter().flat_map(|day| [day.cost, day.hours, day.cpu, day.memory]);
        let ordered =
            self.days.iter().zip(self.days.iter().skip(1)).all(|(early, late)| early.day < late.day);
        let named = self.machine.as_ref().is_none_or(Machine::is_short);
        named && (1..=kept).contains(&self.days.len()) && ordered && figures.into_iter().all(f64::is_finite)
    }
}
