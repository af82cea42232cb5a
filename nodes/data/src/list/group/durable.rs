//! `Aggregate` after a durable link. Each group is a state entry, so a checkpoint writes only the changed groups.
//!
//! ```text
//! "aggregate"   [[fields of group_by], [[field, initial accumulator], ...]]   the settings of the stored groups
//! "items"       the number of items received
//! "totals"      {field: [sum, sum since the last total, rows]}                what recognises a row of totals
//! "group/7"     [[keys], [accumulator, ...]]                                  the eighth group, by first appearance
//! ```

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    node::{Context, Emit, Item, Outputs, Stage, StageState},
};
use kailash_nodes_kit::{
    field::{UnseenFields, at_item},
    key::{FormerKeys, Key},
};

use super::{AggregatePlan, GroupState, GroupTable, encode_keys, new_accumulators};
use crate::list::{
    metric::{Accumulator, MetricChange},
    total_rows::TotalFinder,
};

const SETTINGS_KEY: &str = "aggregate";
const ITEMS_KEY: &str = "items";
const TOTALS_KEY: &str = "totals";

fn group_key(position: usize) -> String {
    format!("group/{position}")
}

fn as_key(keys: &[Value]) -> Option<Key> {
    Key::new(Value::list(keys.to_vec())).ok()
}

/// An aggregation stage whose groups survive a restart.
pub(in crate::list) struct DurableAggregate {
    plan: Arc<AggregatePlan>,
    groups: GroupTable,
    totals: TotalFinder,
    unseen: UnseenFields,
    state: StageState,
    former: FormerKeys,
}

impl DurableAggregate {
    pub(in crate::list) fn new(plan: Arc<AggregatePlan>, unseen: UnseenFields) -> Self {
        Self {
            totals: plan.total_finder(),
            plan,
            groups: GroupTable::default(),
            unseen,
            state: StageState::default(),
            former: FormerKeys::default(),
        }
    }

    /// Returns the settings that must match for stored groups to be reused. Result names may change.
    fn settings(&self) -> Value {
        let metrics = self.plan.metrics.iter().map(|(_, field, accumulator)| {
            Value::list(vec![
                field.as_ref().map_or(Value::Null, |field| field.name().into()),
                accumulator.encode(),
            ])
        });
        Value::list(vec![
            self.plan.group_by.iter().map(|field| Value::from(field.name())).collect(),
            metrics.collect(),
        ])
    }

    /// Adds an item to all metrics of its group, or to none if one fails. Returns the index of the group.
    fn add(&mut self, item: &Value, cx: &Context) -> Result<usize> {
        self.former.mark(&mut self.state);
        if !self.former.is_empty() {
            self.inherit(self.plan.keys_of(item))?;
        }

        let plan = &*self.plan;
        let groups = &mut self.groups;
        // Failure depends only on the item, so a trial with new accumulators detects it before any state changes.
        let mut trial = new_accumulators(plan).into_iter().zip(&plan.metrics);
        if let Err(error) =
            trial.try_for_each(|(mut accumulator, (_, field, _))| accumulator.add(field.as_ref(), item))
        {
            groups.items += 1;
            return Err(at_item(error, groups.items - 1));
        }
        groups.checked(cx, |groups| groups.add(plan, item))
    }

    /// Gives the `keys` of an item the group of a former key, if they are the first of its spellings.
    fn inherit(&mut self, keys: Vec<Value>) -> Result<()> {
        let Some(former) = as_key(&keys).and_then(|heir| self.former.take(&heir)) else { return Ok(()) };
        let former = encode_keys(former.to_value().as_list().unwrap_or_default())?;
        let heir = encode_keys(&keys)?;

        if !self.groups.by_key.contains_key(&heir)
            && let Some(position) = self.groups.by_key.remove(&former)
        {
            self.groups.by_key.insert(heir, position);
            self.groups.groups[position].keys = keys;
            self.store_group(position);
        }
        Ok(())
    }

    /// Converts the stored groups to `settings`, if these only add or remove metrics.
    fn convert_groups(&mut self, settings: &Value) -> Option<()> {
        let ([stored_fields, stored_metrics], [fields, metrics]) =
            (self.state.get(SETTINGS_KEY)?.as_list()?, settings.as_list()?)
        else {
            return None;
        };
        let change = MetricChange::between(stored_metrics, metrics).filter(|_| stored_fields == fields)?;

        for name in (0..).map(group_key) {
            let Some(group) = self.state.get(&name) else { break };
            let [keys, accumulators] = group.as_list()? else { return None };
            let converted =
                Value::list(vec![keys.clone(), change.convert(accumulators.as_list()?).collect()]);
            self.state.set(name, converted);
        }
        Some(())
    }

    fn store_group(&mut self, position: usize) {
        let GroupState { keys, accumulators } = &self.groups.groups[position];
        let stored = vec![Value::list(keys.clone()), accumulators.iter().map(Accumulator::encode).collect()];
        self.state.set(group_key(position), Value::list(stored));
    }

    /// Reads the stored groups, and unites those whose keys differ only in their spelling, such as `1` and `"1"`.
    fn restore_groups(&mut self) -> Result<()> {
        let mut stored_count = 0;
        while let Some(stored) = self.state.get(&group_key(stored_count)) {
            let group =
                self.decode_group(stored).ok_or_else(|| Error::internal("cannot decode a stored group"))?;
            let GroupTable { by_key, groups, .. } = &mut self.groups;
            let position = *by_key.entry(encode_keys(&group.keys)?).or_insert(groups.len());
            match groups.get_mut(position) {
                Some(first) => first.merge(&self.plan, group),
                None => groups.push(group),
            }
            stored_count += 1;
        }

        // The positions of the stored groups have no gaps.
        let count = self.groups.groups.len();
        if count < stored_count {
            for position in 0..count {
                self.store_group(position);
            }
            for position in count..stored_count {
                self.state.remove(&group_key(position));
            }
        }
        Ok(())
    }

    fn decode_group(&self, stored: &Value) -> Option<GroupState> {
        let [keys, accumulators] = stored.as_list()? else { return None };
        let accumulators = new_accumulators(&self.plan).into_iter().zip(accumulators.as_list()?);
        let accumulators =
            accumulators.map(|(initial, stored)| initial.decode(stored)).collect::<Option<_>>()?;
        Some(GroupState { keys: keys.as_list()?.to_vec(), accumulators })
    }
}

#[async_trait]
impl Stage for DurableAggregate {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        let settings = self.settings();
        if self.state.get(SETTINGS_KEY) != Some(&settings) {
            if self.state.get(&group_key(0)).is_some() && self.convert_groups(&settings).is_none() {
                let message = "the stored groups were computed with different `group_by` or `metrics`";
                return Err(Error::invalid("flow.state", message)
                    .with_hint("finish the flow with its previous settings, or remove it to start again"));
            }
            self.state.set(SETTINGS_KEY, settings);
        }
        self.restore_groups()?;
        let stored = self.groups.groups.iter().filter_map(|group| as_key(&group.keys));
        self.former = FormerKeys::read(&self.state, stored);

        self.totals.restore(self.state.get(TOTALS_KEY));
        let items = self.state.get(ITEMS_KEY).and_then(Value::as_u64).unwrap_or(0);
        self.groups.items = usize::try_from(items).unwrap_or(0);
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.unseen.observe(&items, cx);
        let mut changed = BTreeSet::new();
        let values: Vec<Value> = items.iter().map(|item| item.value.clone()).collect();
        let totals = self.totals.find(&values, cx);
        for (index, item) in items.into_iter().enumerate() {
            if totals.binary_search(&index).is_ok() {
                self.groups.skip_item();
                continue;
            }
            match self.add(&item.value, cx) {
                Ok(position) => drop(changed.insert(position)),
                // Failing the whole batch would make the flow restore all groups for each invalid item.
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        for position in changed {
            self.store_group(position);
        }
        self.state.set(ITEMS_KEY, self.groups.items);
        self.state.set(TOTALS_KEY, self.totals.encode());
        Ok(())
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        self.groups.checked(cx, |groups| Ok(Outputs::one(groups.finish(&self.plan))))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{from_value, value};
    use proptest::prelude::*;

    use super::*;
    use crate::list::restarts::with_restarts;

    fn plan(ops: &[&str]) -> Arc<AggregatePlan> {
        let metrics: kailash_core::Map =
            ops.iter().map(|op| ((*op).into(), value!({"op": (*op), "field": "v"}))).collect();
        Arc::new(AggregatePlan::new(&["g".to_owned()], &from_value(&metrics.into()).unwrap(), 1000))
    }

    fn open(ops: &[&str]) -> Box<dyn Stage> {
        Box::new(DurableAggregate::new(plan(ops), UnseenFields::new(std::iter::empty())))
    }

    #[test]
    fn invalid_item_affects_no_metric_and_creates_no_group() {
        let items = [value!({"g": 1, "v": 2}), value!({"g": 1, "v": "x"}), value!({"g": 2, "v": "y"})];
        let recording = with_restarts(|_| open(&["count", "sum"]), &items, 2).unwrap();
        assert_eq!(recording.outputs.get(0), Some(&value!([{"g": 1, "count": 1, "sum": 2}])));
        assert_eq!(
            recording.errors.iter().map(Error::place).collect::<Vec<_>>(),
            [Some("item 1"), Some("item 2")]
        );
    }

    #[test]
    fn total_is_left_out_across_restarts() {
        let items = [value!({"v": 1}), value!({"v": 2}), value!({"k": "Total", "v": 3})];
        for batch in 1..=3 {
            let recording = with_restarts(|_| open(&["sum"]), &items, batch).unwrap();
            assert_eq!(recording.outputs.get(0), Some(&value!([{"g": null, "sum": 3}])));
        }
    }

    #[tokio::test]
    async fn stored_groups_of_one_key_are_united_once() {
        let ops = ["count", "sum", "mean", "max", "first", "last"];
        let cx = kailash_nodes_kit::testing::context(1);
        let mut stage = DurableAggregate::new(plan(&ops), UnseenFields::new(std::iter::empty()));
        stage.resume(&cx).await.unwrap();
        for (position, key, reading) in [(0, value!(1), 2), (1, value!("1"), 6), (2, value!("b"), 5)] {
            stage.add(&value!({"g": position, "v": reading}), &cx).unwrap();
            stage.groups.groups[position].keys = vec![key];
            stage.store_group(position);
        }

        let expected = value!([
            {"g": 1, "count": 2, "sum": 8, "mean": 4, "max": 6, "first": 2, "last": 6},
            {"g": "b", "count": 1, "sum": 5, "mean": 5, "max": 5, "first": 5, "last": 5}
        ]);
        for _restart in 0..2 {
            stage.groups = GroupTable::default();
            stage.resume(&cx).await.unwrap();
            assert_eq!(Value::list(stage.groups.finish(&stage.plan)), expected);
        }
    }

    #[test]
    fn texts_that_differ_are_two_groups_also_after_a_restart() {
        let items = [value!("1.1"), value!("1.10"), value!(1.1)].map(|key| value!({"g": key, "v": 1}));
        let recording = with_restarts(|_| open(&["sum"]), &items, 1).unwrap();
        assert_eq!(
            recording.outputs.get(0),
            Some(&value!([{"g": "1.1", "sum": 2}, {"g": "1.10", "sum": 1}]))
        );
    }

    #[tokio::test]
    async fn first_spelling_inherits_the_group_of_a_former_key() {
        let cx = kailash_nodes_kit::testing::context(1);
        let mut stage = DurableAggregate::new(plan(&["sum"]), UnseenFields::new(std::iter::empty()));
        stage.resume(&cx).await.unwrap();
        stage.groups.add(&stage.plan, &value!({"g": "1.1", "v": 10})).unwrap();
        stage.store_group(0);

        stage.groups = GroupTable::default();
        stage.resume(&cx).await.unwrap();
        for key in ["1.10", "1.1"] {
            stage.add(&value!({"g": key, "v": 1}), &cx).unwrap();
        }

        let expected = value!([{"g": "1.10", "sum": 11}, {"g": "1.1", "sum": 1}]);
        assert_eq!(Value::list(stage.groups.finish(&stage.plan)), expected);
    }

    #[test]
    fn checkpoint_writes_only_changed_groups() {
        let items: Vec<_> = (0..500).map(|n| value!({"g": n, "v": n})).collect();
        assert_eq!(with_restarts(|_| open(&["sum"]), &items, 5).unwrap().entries_written, 2 + 500 + 2 * 100);
    }

    #[test]
    fn resume_rejects_groups_stored_with_other_metrics() {
        let open = |batch| open(if batch == 0 { &["min"] } else { &["max"] });
        let error = with_restarts(open, &[value!({"g": 1, "v": 2})], 1).unwrap_err();
        assert_eq!(error.code(), "flow.state");
    }

    proptest! {
        #[test]
        fn restarts_do_not_change_metrics(
            rows in prop::collection::vec((0_u8..4, prop_oneof![
                any::<i64>().prop_map(Value::from), (-1e6_f64..1e6).prop_map(Value::from), Just(Value::Null),
            ]), 0..40),
            batch in 1_usize..9,
        ) {
            let ops = ["count", "sum", "mean", "std", "min", "max", "first", "last"];
            let items: Vec<Value> = rows.into_iter().map(|(g, v)| value!({"g": g, "v": v})).collect();
            let plan = plan(&ops);
            let mut groups = GroupTable::default();
            for item in &items {
                groups.add(&plan, item).unwrap();
            }
            let recording = with_restarts(|_| open(&ops), &items, batch).unwrap();
            prop_assert_eq!(recording.outputs, Outputs::one(groups.finish(&plan)));
        }
    }
}
