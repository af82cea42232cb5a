//! Finding series by metric, edge and tags, and samples summed up in steps.

use std::{ops::Bound, sync::Arc};

use super::{Aggregate, SeriesId, SeriesKey, Store, key};

/// Which series are meant; what is none or empty fits all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selector<'a> {
    /// The metric's name.
    pub metric: Option<&'a str>,
    /// The edge.
    pub edge: Option<&'a str>,
    /// Tags that a series must have, among others.
    pub tags: &'a [(&'a str, &'a str)],
}

impl Selector<'_> {
    fn fits(&self, key: &SeriesKey) -> bool {
        self.edge.is_none_or(|edge| key.edge() == edge)
            && self.tags.iter().all(|wanted| key.tags().any(|tag| tag == *wanted))
    }
}

impl Store {
    /// The series that fit, by name. The cost grows with the series of these metrics on this edge, not with all.
    #[must_use]
    pub fn select(&self, selector: &Selector<'_>) -> Vec<SeriesId> {
        let mut found = Vec::new();
        match selector.metric {
            Some(metric) => self.of_metric(metric, selector, &mut found),
            None => {
                let mut next = self.ordered().first_key_value();
                while let Some((text, _)) = next {
                    let metric = text.split('\u{1f}').next().unwrap_or_default();
                    self.of_metric(metric, selector, &mut found);
                    // Behind all keys of this metric: no name continues with a character below the blank.
                    let behind = format!("{metric}\u{20}");
                    next = self
                        .ordered()
                        .range::<str, _>((Bound::Included(behind.as_str()), Bound::Unbounded))
                        .next();
                }
            }
        }
        found
    }

    fn of_metric(&self, metric: &str, selector: &Selector<'_>, found: &mut Vec<SeriesId>) {
        let prefix = key::prefix(metric, selector.edge);
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let begins = |(text, _): &(&Arc<str>, &SeriesId)| text.starts_with(&prefix);
        for (_, id) in self.ordered().range::<str, _>(from).take_while(begins) {
            if self.key(*id).is_some_and(|key| selector.fits(key)) {
                found.push(*id);
            }
        }
    }
}

/// Sums up `rows`, which are in order, in steps of `step` microseconds that begin at `from`. Steps without samples are
/// left out, so that the cost is that of the rows, however long the time and short the step.
#[must_use]
pub fn steps(rows: &[Aggregate], from: i64, step: i64) -> Vec<Aggregate> {
    let step = step.max(1);
    let mut steps: Vec<Aggregate> = Vec::new();
    for row in rows {
        let start = row.at.saturating_sub(from).div_euclid(step).saturating_mul(step).saturating_add(from);
        match steps.last_mut() {
            Some(last) if last.at == start => last.merge(row),
            _ => steps.push(Aggregate { at: start, ..*row }),
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::{super::StoreSettings, *};

    #[test]
    fn series_are_found_by_any_part_of_their_name() {
        let mut store = Store::new(StoreSettings::default());
        let mut add = |metric, edge, tags: &[(&str, &str)]| {
            store.open(0, &SeriesKey::new(metric, edge, tags.iter().copied()).unwrap()).unwrap();
        };
        add("latency", "west", &[("service", "api")]);
        add("latency", "west", &[("service", "web")]);
        add("latency", "west 2", &[]);
        add("latency", "east", &[("service", "api")]);
        add("latency p99", "west", &[]);
        add("load", "west", &[("service", "api")]);
        let count = |metric, edge, tags| store.select(&Selector { metric, edge, tags }).len();
        assert_eq!(count(None, None, &[]), 6);
        assert_eq!(count(Some("latency"), None, &[]), 4);
        assert_eq!(count(Some("latency"), Some("west"), &[]), 2);
        assert_eq!(count(None, Some("west"), &[]), 4);
        assert_eq!(count(None, None, &[("service", "api")]), 3);
        assert_eq!(count(None, Some("west"), &[("service", "api")]), 2);
        assert_eq!(count(Some("late"), None, &[]), 0);
    }

    #[test]
    fn steps_cost_what_there_is_and_not_what_there_could_be() {
        let rows = [0, 1, 9, i64::MAX - 1].map(|at| Aggregate::sample(at, at as f64));
        let found: Vec<_> = steps(&rows, 0, 5).iter().map(|step| (step.at, step.count)).collect();
        assert_eq!(found, [(0, 2), (5, 1), ((i64::MAX - 1) / 5 * 5, 1)]);
    }
}
