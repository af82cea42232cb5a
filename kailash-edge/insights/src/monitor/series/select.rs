//! Selects series by metric, edge and tags, and aggregates samples into steps.

use std::{ops::Bound, sync::Arc};

use super::{Aggregate, SeriesId, SeriesKey, Store, key};

/// Selects series. A field that is `None` or empty matches all series.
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
    fn matches(&self, key: &SeriesKey) -> bool {
        self.edge.is_none_or(|edge| key.edge() == edge)
            && self.tags.iter().all(|required| key.tags().any(|tag| tag == *required))
    }
}

impl Store {
    /// Returns the matching series, sorted by key. The cost depends on the series of the selected metrics and edge, not
    /// on the total.
    #[must_use]
    pub fn select(&self, selector: &Selector<'_>) -> Vec<SeriesId> {
        let mut found = Vec::new();
        match selector.metric {
            Some(metric) => self.select_metric(metric, selector, &mut found),
            None => {
                let mut next = self.ordered().first_key_value();
                while let Some((text, _)) = next {
                    let metric = text.split('\u{1f}').next().unwrap_or_default();
                    self.select_metric(metric, selector, &mut found);
                    // Skip all keys of this metric: no name contains a character below the space.
                    let successor = format!("{metric}\u{20}");
                    next = self
                        .ordered()
                        .range::<str, _>((Bound::Included(successor.as_str()), Bound::Unbounded))
                        .next();
                }
            }
        }
        found
    }

    fn select_metric(&self, metric: &str, selector: &Selector<'_>, found: &mut Vec<SeriesId>) {
        let prefix = key::prefix(metric, selector.edge);
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let has_prefix = |(text, _): &(&Arc<str>, &SeriesId)| text.starts_with(&prefix);
        for (_, id) in self.ordered().range::<str, _>(from).take_while(has_prefix) {
            if self.key(*id).is_some_and(|key| selector.matches(key)) {
                found.push(*id);
            }
        }
    }
}

/// Aggregates the sorted `rows` into steps of `step` microseconds, aligned to `from`. Omits empty steps, so the cost
/// depends only on the number of rows.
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
    fn series_are_selected_by_any_part_of_their_key() {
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
    fn steps_omit_empty_spans() {
        let rows = [0, 1, 9, i64::MAX - 1].map(|at| Aggregate::sample(at, at as f64));
        let found: Vec<_> = steps(&rows, 0, 5).iter().map(|step| (step.at, step.count)).collect();
        assert_eq!(found, [(0, 2), (5, 1), ((i64::MAX - 1) / 5 * 5, 1)]);
    }
}
