//! The statistics of consecutive samples, which can be joined without loss.

use kailash_insights::monitor::varint;

use super::{
    plain::{read_value, write_value},
    sample::{HOUR, Micros, Sample, SampleValue},
};

/// Retention leaves a summary of each such span, because the days and shifts of all time zones begin with one.
pub(super) const QUARTER_HOUR: Micros = HOUR / 4;

/// What is known of the samples from `first` to `last`.
///
/// It leaves out how long the last value holds, because only the next sample tells that. So summaries give the same
/// results as their samples.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Summary {
    pub(super) first: Micros,
    pub(super) last: Micros,
    pub(super) last_value: SampleValue,
    pub(super) totals: Totals,
}

/// The sums and extremes of a span of time.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Totals {
    /// The samples with a value, those of them that are numbers, and those without a value.
    pub(super) count: u64,
    pub(super) numbers: u64,
    pub(super) bad: u64,
    pub(super) min: f64,
    pub(super) max: f64,
    pub(super) sum: f64,
    /// The time for which a number has held, and the sum of each number times its share of that time.
    pub(super) held: Micros,
    pub(super) area: f64,
}

impl Default for Totals {
    fn default() -> Self {
        Self { count: 0, numbers: 0, bad: 0, min: f64::MAX, max: f64::MIN, sum: 0.0, held: 0, area: 0.0 }
    }
}

impl Totals {
    fn add_value(&mut self, value: &SampleValue) {
        if matches!(value, SampleValue::Gap) {
            self.bad += 1;
            return;
        }

        self.count += 1;
        if let Some(number) = value.number() {
            self.numbers += 1;
            self.min = self.min.min(number);
            self.max = self.max.max(number);
            self.sum += number;
        }
    }

    /// Counts that `value` has held for `duration`.
    pub(super) fn add_time(&mut self, value: &SampleValue, duration: Micros) {
        if let Some(number) = value.number() {
            self.held += duration;
            self.area += number * duration as f64;
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.numbers += other.numbers;
        self.bad += other.bad;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
        self.sum += other.sum;
        self.held += other.held;
        self.area += other.area;
    }
}

impl Summary {
    /// Summarises `samples`, each of which holds for at most `hold`. Returns `None` if there are none.
    pub(super) fn of(samples: &[Sample], hold: Micros) -> Option<Self> {
        let last = samples.last()?;

        let mut totals = Totals::default();
        for pair in samples.windows(2) {
            totals.add_value(&pair[0].value);
            totals.add_time(&pair[0].value, hold.min(pair[1].time - pair[0].time));
        }
        totals.add_value(&last.value);

        Some(Self { first: samples[0].time, last: last.time, last_value: last.value.clone(), totals })
    }

    fn append(&mut self, later: Self, hold: Micros) {
        self.totals.add_time(&self.last_value, hold.min(later.first - self.last));
        self.totals.add(&later.totals);
        self.last = later.last;
        self.last_value = later.last_value;
    }
}

/// The summaries of one series in one period, in the order of time. Their stored form does not say how long each is.
#[derive(Default)]
pub(super) struct Summaries(pub(super) Vec<Summary>);

impl Summaries {
    /// Adds `samples` that follow all earlier ones, with one summary for each `span` of time.
    pub(super) fn add_samples(&mut self, samples: &[Sample], hold: Micros, span: Micros) {
        for of_one_span in samples.chunk_by(|a, b| a.time / span == b.time / span) {
            if let Some(summary) = Summary::of(of_one_span, hold) {
                self.add(summary, hold, span);
            }
        }
    }

    /// Adds a `summary` that follows all earlier ones. It joins one that begins in the same `span`.
    pub(super) fn add(&mut self, summary: Summary, hold: Micros, span: Micros) {
        match self.0.last_mut() {
            Some(last) if last.first / span == summary.first / span => last.append(summary, hold),
            _ => self.0.push(summary),
        }
    }

    pub(super) fn encode(&self, start: Micros) -> Vec<u8> {
        let mut out = Vec::new();
        let mut time = start;

        for Summary { first, last, last_value, totals } in &self.0 {
            for duration in [first - time, last - first, last - first - totals.held] {
                varint::put_signed(&mut out, duration);
            }
            time = *last;

            for count in [totals.numbers, totals.count - totals.numbers, totals.bad] {
                varint::put(&mut out, count);
            }
            write_value(&mut out, last_value);
            if totals.numbers > 0 {
                for number in [totals.min, totals.max, totals.sum, totals.area] {
                    write_value(&mut out, &SampleValue::Number(number));
                }
            }
        }
        out
    }

    /// Returns `None` for bytes that [`Summaries::encode`] has not written.
    pub(super) fn decode(mut bytes: &[u8], start: Micros) -> Option<Self> {
        let bytes = &mut bytes;
        let mut summaries = Vec::new();
        let mut time = start;

        while !bytes.is_empty() {
            let first = time.checked_add(varint::read_signed(bytes)?)?;
            let length = varint::read_signed(bytes)?;
            let held = length.checked_sub(varint::read_signed(bytes)?)?;
            time = first.checked_add(length)?;

            let numbers = varint::read(bytes)?;
            let count = numbers.checked_add(varint::read(bytes)?)?;
            let mut totals = Totals { count, numbers, bad: varint::read(bytes)?, held, ..Totals::default() };
            let last_value = read_value(bytes)?;
            if numbers > 0 {
                for number in [&mut totals.min, &mut totals.max, &mut totals.sum, &mut totals.area] {
                    *number = read_value(bytes)?.number()?;
                }
            }
            summaries.push(Summary { first, last: time, last_value, totals });
        }
        Some(Self(summaries))
    }
}
