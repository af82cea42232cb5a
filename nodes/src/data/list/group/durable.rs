//! `Aggregate` behind a durable link: each group is an entry of the state, so a checkpoint writes only the groups that it changes.
//!
//! ```text
//! "aggregate"   [[fields of group_by], [[field, initial tally], ...]]    what the tallies mean
//! "items"       how many items were received
//! "group/7"     [[keys], [tally, ...]]                                   the eighth group, in the order first seen
//! ```

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    node::{Context, Emit, Item, Outputs, Stage, StageState},
};

use super::{Group, Groups, Plan, fingerprint, fresh};
use crate::data::{
    field::{UnseenFields, at_item},
    list::metric::Tally,
};

const SETTINGS: &str = "aggregate";
const ITEMS: &str = "items";

fn group_key(position: usize) -> String {
    format!("group/{position}")
}

/// Groups that survive the process.
pub(in crate::data::list) struct DurableAggregate {
    plan: Arc<Plan>,
    groups: Groups,
    unseen: UnseenFields,
    state: StageState,
}

impl DurableAggregate {
    pub(in crate::data::list) fn new(plan: Arc<Plan>, unseen: UnseenFields) -> Self {
        Self { plan, groups: Groups::default(), unseen, state: StageState::default() }
    }

    /// What must be the same for stored groups to be continued. The names of the results may change.
    fn settings(&self) -> Value {
        let metrics = self.plan.metrics.iter().map(|(_, field, tally)| {
            Value::list(vec![field.as_ref().map_or(Value::Null, |field| field.name().into()), encode(tally)])
        });
        Value::list(vec![
            self.plan.group_by.iter().map(|field| Value::from(field.name())).collect(),
            metrics.collect(),
        ])
    }

    /// Adds an item to all metrics of its group, or to none if it fails. Returns the position of the group.
    fn add(&mut self, item: &Value) -> Result<usize> {
        let (plan, groups) = (&*self.plan, &mut self.groups);
        // Whether a tally fails depends on the item alone, so fresh ones show it before anything has changed.
        let mut trial = fresh(plan).into_iter().zip(&plan.metrics);
        if let Err(error) = trial.try_for_each(|(mut tally, (_, field, _))| tally.add(field.as_ref(), item)) {
            groups.items += 1;
            return Err(at_item(error, groups.items - 1));
        }
        groups.add(plan, item)
    }

    fn decode_group(&self, stored: &Value) -> Option<Group> {
        let [keys, tallies] = stored.as_list()? else { return None };
        let tallies = fresh(&self.plan).into_iter().zip(tallies.as_list()?);
        let tallies = tallies.map(|(initial, stored)| decode(&initial, stored)).collect::<Option<_>>()?;
        Some(Group { keys: keys.as_list()?.to_vec(), tallies })
    }
}

#[async_trait]
impl Stage for DurableAggregate {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        let settings = self.settings();
        if self.state.get(SETTINGS) != Some(&settings) {
            if self.state.get(&group_key(0)).is_some() {
                let message = "the stored groups were computed with other `group_by` or `metrics`";
                return Err(Error::invalid("flow.state", message)
                    .with_hint("let the flow end with its previous settings, or remove it to start again"));
            }
            self.state.set(SETTINGS, settings);
        }
        while let Some(stored) = self.state.get(&group_key(self.groups.groups.len())) {
            let group =
                self.decode_group(stored).ok_or_else(|| Error::internal("a stored group cannot be read"))?;
            self.groups.by_key.insert(fingerprint(&group.keys)?, self.groups.groups.len());
            self.groups.groups.push(group);
        }
        let items = self.state.get(ITEMS).and_then(Value::as_u64).unwrap_or(0);
        self.groups.items = usize::try_from(items).unwrap_or(0);
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.unseen.look(&items, cx);
        let mut changed = BTreeSet::new();
        for item in items {
            match self.add(&item.value) {
                Ok(position) => drop(changed.insert(position)),
                // Failing the whole batch would have the flow restore all groups for each bad item.
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        for position in changed {
            let Group { keys, tallies } = &self.groups.groups[position];
            let stored = vec![Value::list(keys.clone()), tallies.iter().map(encode).collect()];
            self.state.set(group_key(position), Value::list(stored));
        }
        self.state.set(ITEMS, self.groups.items);
        Ok(())
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        Ok(Outputs::one(std::mem::take(&mut self.groups).finish(&self.plan)))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

/// A tally as it is stored: its operation, then its fields. Doubles are stored as bits, which keeps infinities and NaN.
fn encode(tally: &Tally) -> Value {
    let bits = |number: &f64| Value::from(number.to_bits());
    Value::list(match tally {
        Tally::Count(n) => vec!["count".into(), (*n).into()],
        Tally::Sum { whole, sum, correction } => {
            let whole = whole.map_or(Value::Null, |whole| whole.to_string().into());
            vec!["sum".into(), whole, bits(sum), bits(correction)]
        }
        Tally::Moments { n, mean, squares, deviation } => {
            vec![if *deviation { "std" } else { "mean" }.into(), (*n).into(), bits(mean), bits(squares)]
        }
        Tally::Extreme { best, greatest } => {
            vec![if *greatest { "max" } else { "min" }.into(), best.clone().into()]
        }
        Tally::First(value) => vec!["first".into(), value.clone().into()],
        Tally::Last(value) => vec!["last".into(), value.clone().into()],
    })
}

/// The `stored` tally, which has the operation of `initial`.
fn decode(initial: &Tally, stored: &Value) -> Option<Tally> {
    let double = |bits: &Value| bits.as_u64().map(f64::from_bits);
    // Tallies never hold null.
    let held = |value: &Value| (!value.is_null()).then(|| value.clone());
    Some(match (initial, stored.as_list()?) {
        (Tally::Count(_), [_, n]) => Tally::Count(n.as_u64()?),
        (Tally::Sum { .. }, [_, whole, sum, correction]) => {
            let whole = whole.as_str().map(str::parse).transpose().ok()?;
            Tally::Sum { whole, sum: double(sum)?, correction: double(correction)? }
        }
        (Tally::Moments { deviation, .. }, [_, n, mean, squares]) => Tally::Moments {
            n: n.as_u64()?,
            mean: double(mean)?,
            squares: double(squares)?,
            deviation: *deviation,
        },
        (Tally::Extreme { greatest, .. }, [_, best]) => {
            Tally::Extreme { best: held(best), greatest: *greatest }
        }
        (Tally::First(_), [_, value]) => Tally::First(held(value)),
        (Tally::Last(_), [_, value]) => Tally::Last(held(value)),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use kailash_core::{from_value, value};
    use proptest::prelude::*;

    use super::*;
    use crate::data::list::restarts::with_restarts;

    fn plan(ops: &[&str]) -> Arc<Plan> {
        let metrics: kailash_core::Map =
            ops.iter().map(|op| ((*op).into(), value!({"op": (*op), "field": "v"}))).collect();
        Arc::new(Plan::new(&["g".to_owned()], &from_value(&metrics.into()).unwrap(), 1000))
    }

    fn open(ops: &[&str]) -> Box<dyn Stage> {
        Box::new(DurableAggregate::new(plan(ops), UnseenFields::new(std::iter::empty())))
    }

    #[test]
    fn a_bad_item_counts_in_no_metric_and_makes_no_group() {
        let items = [value!({"g": 1, "v": 2}), value!({"g": 1, "v": "x"}), value!({"g": 2, "v": "y"})];
        let done = with_restarts(|_| open(&["count", "sum"]), &items, 2).unwrap();
        assert_eq!(done.outputs.get(0), Some(&value!([{"g": 1, "count": 1, "sum": 2}])));
        assert_eq!(
            done.errors.iter().map(Error::place).collect::<Vec<_>>(),
            [Some("item 1"), Some("item 2")]
        );
    }

    #[test]
    fn a_checkpoint_writes_only_the_groups_that_it_changes() {
        let items: Vec<_> = (0..500).map(|n| value!({"g": n, "v": n})).collect();
        assert_eq!(with_restarts(|_| open(&["sum"]), &items, 5).unwrap().entries_written, 1 + 500 + 100);
    }

    #[test]
    fn stored_groups_of_other_metrics_are_refused() {
        let open = |batch| open(if batch == 0 { &["min"] } else { &["max"] });
        let error = with_restarts(open, &[value!({"g": 1, "v": 2})], 1).unwrap_err();
        assert_eq!(error.code(), "flow.state");
    }

    proptest! {
        #[test]
        fn restarts_change_no_metric(
            rows in prop::collection::vec((0_u8..4, prop_oneof![
                any::<i64>().prop_map(Value::from), (-1e6_f64..1e6).prop_map(Value::from), Just(Value::Null),
            ]), 0..40),
            batch in 1_usize..9,
        ) {
            let ops = ["count", "sum", "mean", "std", "min", "max", "first", "last"];
            let items: Vec<Value> = rows.into_iter().map(|(g, v)| value!({"g": g, "v": v})).collect();
            let (plan, mut groups) = (plan(&ops), Groups::default());
            for item in &items {
                groups.add(&plan, item).unwrap();
            }
            let done = with_restarts(|_| open(&ops), &items, batch).unwrap();
            prop_assert_eq!(done.outputs, Outputs::one(groups.finish(&plan)));
        }
    }
}
