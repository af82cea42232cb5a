//! `Aggregate`: computes metrics over the groups of a list or a stream. Memory use depends only on the number of
//! groups.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Value,
    columns::{Columns, segments},
    node::{
        Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Outcome, Outputs, Role, Setup, Spec,
        Stage, StateSetting, StateSpec,
    },
    ports,
};
use kailash_nodes_kit::field::{CANCEL_CHECK_ITEMS, UnseenFields};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    group::{AggregatePlan, DurableAggregate, GroupTable},
    metric::Metrics,
    total_rows::{self, TotalFinder},
};

/// Computes metrics over groups of items.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AggregateNode {
    /// The fields or dot paths to group by. Without them, all items form one group.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    group_by: Vec<String>,
    /// The metrics, keyed by result name: `{"total": {"op": "sum", "field": "price"}}`. A metric that a new
    /// version of a flow adds is null in the groups that already exist.
    metrics: Metrics,
    /// The maximum number of groups. After a durable link, an item beyond it counts as failed, as does any
    /// other that cannot be added.
    #[serde(default = "default_max_groups")]
    max_groups: usize,
    /// Whether to accept a field that no item has.
    #[serde(default)]
    optional: bool,
}

fn default_max_groups() -> usize {
    1_000_000
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        RESULT: new(
            Kind::List,
            "One map per group, in order of first appearance: the group's fields, then its metrics.",
        ),
    }
}

impl NodeType for AggregateNode {
    fn spec() -> Spec {
        Spec::new("Aggregate", "data", "Computes counts, sums, means and extremes over groups of items.")
            .ports(In)
            .ports(Out)
            .state(
                StateSpec::new(&["group/"])
                    .shaped_by([StateSetting::Fixed("group_by"), StateSetting::Entries("metrics")]),
            )
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.metrics.check(false, |name| self.group_by.iter().any(|field| field == name))
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let plan = Arc::new(AggregatePlan::new(&self.group_by, &self.metrics, self.max_groups));
        let stage_plan = plan.clone();
        let optional = self.optional;
        let aggregate_list = move |mut inputs: Inputs, cx: &Context| {
            let mut groups = GroupTable::default();
            let data = inputs.value(In::DATA)?;
            if let (Some(items), false) = (data.as_list(), optional) {
                plan.fields().try_for_each(|field| field.check_present(items, cx))?;
            }
            let items = data.as_list().ok_or_else(|| {
                Error::invalid("input.kind", format!("`data` must be a list of maps, not {}", data.kind()))
            })?;
            add_list(&mut groups, &plan, items, &plan.total_finder().find(items, cx), cx)?;
            groups.checked(cx, |groups| Ok(Outcome::Done(Outputs::one(groups.finish(&plan)))))
        };
        let stage = move |_: Inputs, cx: &Context| {
            let required = stage_plan.fields().filter(|_| !optional).cloned();
            let unseen = UnseenFields::new(required);
            if cx.is_behind_durable_link() {
                return Ok(Box::new(DurableAggregate::new(stage_plan.clone(), unseen)) as Box<dyn Stage>);
            }
            let stage = AggregateStage {
                plan: stage_plan.clone(),
                groups: GroupTable::default(),
                totals: stage_plan.total_finder(),
                unseen,
            };
            Ok(Box::new(stage) as Box<dyn Stage>)
        };
        Ok(Body::compute(aggregate_list).with_stage(stage))
    }
}

/// Adds `items` except those at the positions `totals`.
fn add_list(
    groups: &mut GroupTable,
    plan: &AggregatePlan,
    items: &[Value],
    totals: &[usize],
    cx: &Context,
) -> Result<()> {
    groups.checked(cx, |groups| {
        let mut start = 0;
        for &total in totals {
            add_items(groups, plan, &items[start..total], cx)?;
            groups.skip_item();
            start = total + 1;
        }
        add_items(groups, plan, &items[start..], cx)
    })
}

fn add_items(groups: &mut GroupTable, plan: &AggregatePlan, items: &[Value], cx: &Context) -> Result<()> {
    for segment in segments(items) {
        if let Some((columns, rows)) = &segment.batch
            && let Some(columns) = plan.columns(columns)
        {
            cx.check()?;
            groups.add_rows(plan, &columns, rows)?;
            continue;
        }
        for chunk in segment.items.chunks(CANCEL_CHECK_ITEMS) {
            cx.check()?;
            chunk.iter().try_for_each(|item| groups.add(plan, item).map(drop))?;
        }
    }
    Ok(())
}

struct AggregateStage {
    plan: Arc<AggregatePlan>,
    groups: GroupTable,
    totals: TotalFinder,
    unseen: UnseenFields,
}

#[async_trait]
impl Stage for AggregateStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        self.unseen.observe(&items, cx);
        let items = Item::values(items);
        add_list(&mut self.groups, &self.plan, &items, &self.totals.find(&items, cx), cx)
    }

    async fn process_columns(
        &mut self,
        port: usize,
        columns: Columns,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        if let Some(plan_columns) = self.plan.columns(&columns) {
            self.unseen.clear();
            let rows = columns.all_rows();
            if total_rows::may_have_total(&columns, &rows) || !self.totals.add_columns(&columns, &rows) {
                let mut items = Vec::new();
                columns.shared_rows(&mut items);
                return add_list(&mut self.groups, &self.plan, &items, &self.totals.find(&items, cx), cx);
            }
            return self.groups.checked(cx, |groups| groups.add_rows(&self.plan, &plan_columns, &rows));
        }
        for items in columns.items() {
            cx.check()?;
            self.process(port, items, cx, out).await?;
        }
        Ok(())
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        self.groups.checked(cx, |groups| Ok(Outputs::one(groups.finish(&self.plan))))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Error, Services, testing::NodeTest, value};
    use proptest::prelude::*;

    use super::*;

    fn node(config: Value) -> Result<NodeTest> {
        NodeTest::new::<AggregateNode>(config, &Services::default())
    }

    async fn aggregate(config: Value, data: Value) -> Result<Value> {
        let outputs = node(config)?.run(value!({"data": data})).await?;
        Ok(outputs.get("result").cloned().unwrap_or_default())
    }

    fn config_error(config: Value) -> Error {
        node(config).err().unwrap()
    }

    #[tokio::test]
    async fn groups_are_in_input_order_and_metrics_in_config_order() {
        let config = value!({"group_by": ["city"], "metrics": {
            "total": {"op": "sum", "field": "n"}, "avg": {"op": "mean", "field": "n"}, "count": {"op": "count"},
        }});
        let data = value!([{"city": "b", "n": "1"}, {"city": "a", "n": 5}, {"city": "b", "n": 2}, {"n": 0}]);
        let result = aggregate(config, data).await.unwrap();
        let expected = r#"[{"city":"b","total":3,"avg":1.5,"count":2},{"city":"a","total":5,"avg":5.0,"count":1},{"city":null,"total":0,"avg":0.0,"count":1}]"#;
        assert_eq!(result.to_json().unwrap(), expected);
    }

    #[tokio::test]
    async fn all_items_are_one_group_without_group_by() {
        let config = value!({"metrics": {"n": {"op": "count"}, "max": {"op": "max", "field": "v"}}});
        assert_eq!(
            aggregate(config.clone(), value!([{"v": 1}, {"v": 3}])).await.unwrap(),
            value!([{"n": 2, "max": 3}])
        );
        assert_eq!(aggregate(config, value!([])).await.unwrap(), value!([{"n": 0, "max": null}]));
    }

    #[tokio::test]
    async fn words_among_numbers_are_reported_or_fail() {
        for (op, values, expected) in [
            ("max", value!(["°C", "20.5", "unavailable", "23,5", (f64::NAN)]), Ok((value!(23.5), 3))),
            ("max", value!(["NAN"]), Ok((Value::Null, 1))),
            ("max", value!(["apple", "pear"]), Ok((value!("pear"), 0))),
            ("mean", value!(["1", "n/a", 3]), Ok((value!(2), 1))),
            ("max", value!(["20", "90 °C"]), Err("aggregate.number")),
            ("sum", value!(["7,5", "1.250"]), Err("compare.separators")),
        ] {
            let node = node(value!({"metrics": {"v": {"op": op, "field": "v"}}})).unwrap();
            let batches = values.into_list().unwrap().into_iter().map(|v| vec![value!({"v": v})]).collect();
            let streamed = node.stream(value!({}), batches).await;
            match expected {
                Ok((v, warnings)) => {
                    assert_eq!(streamed.unwrap().outputs.get("result"), Some(&value!([{"v": v}])));
                    assert_eq!(node.warnings().iter().map(|(count, _)| count).sum::<u64>(), warnings);
                }
                Err(code) => assert_eq!(streamed.unwrap_err().code(), code),
            }
        }
    }

    #[tokio::test]
    async fn labelled_row_is_left_out_only_if_it_holds_the_sum() {
        for (last, max) in [(30, 20), (25, 25)] {
            let node = node(value!({"metrics": {"max": {"op": "max", "field": "v"}}})).unwrap();
            let data = value!([{"k": "a", "v": 10}, {"k": "b", "v": 20}, {"k": "Total", "v": last}]);
            let outputs = node.run(value!({"data": data})).await.unwrap();
            assert_eq!(outputs.get("result"), Some(&value!([{"max": max}])));
            assert_eq!(node.warnings()[0].1.code(), "data.total");
        }
    }

    #[tokio::test]
    async fn totals_are_left_out_in_batches_of_any_size() {
        let rows =
            [("a", 1), ("b", 2), ("A Total", 3), ("c", 4), ("d", 5), ("Total (2 items)", 9), ("Total", 12)];
        let rows = rows.map(|(k, v)| value!({"k": k, "v": v}));
        let node = node(value!({"metrics": {"sum": {"op": "sum", "field": "v"}}})).unwrap();
        for size in 1..=rows.len() {
            let batches = rows.chunks(size).map(<[Value]>::to_vec).collect();
            let streamed = node.stream(value!({}), batches).await.unwrap();
            assert_eq!(streamed.outputs.get("result"), Some(&value!([{"sum": 12}])), "{size}");
        }
    }

    #[tokio::test]
    async fn invalid_input_is_rejected_with_its_location() {
        let config = value!({"metrics": {"s": {"op": "sum", "field": "v"}}});
        let error = aggregate(config, value!([{"v": 1}, {"v": "x"}])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("aggregate.number", Some("item 1")));
        assert_eq!(error.message(), "field `v` is `x`, not a number");
        let config = value!({"group_by": ["g"], "max_groups": 1, "metrics": {"n": {"op": "count"}}});
        let error = aggregate(config, value!([{"g": 1.0}, {"g": "1"}, {"g": "01"}])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("aggregate.groups", Some("item 2")));
        assert!(config_error(value!({"metrics": {}})).message().contains("no metric"));
        assert!(
            config_error(value!({"metrics": {"s": {"op": "sum"}}})).message().contains("needs a `field`")
        );
        let duplicate = value!({"group_by": ["n"], "metrics": {"n": {"op": "count"}}});
        assert!(config_error(duplicate).message().contains("duplicate result name"));
    }

    proptest! {
        #[test]
        fn stream_and_list_have_the_same_result(
            rows in prop::collection::vec((0_u8..4, -1e6_f64..1e6), 0..80),
            size in 1_usize..20,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let config = value!({"group_by": ["g"], "metrics": {
                    "n": {"op": "count"}, "sum": {"op": "sum", "field": "v"}, "std": {"op": "std", "field": "v"},
                    "min": {"op": "min", "field": "v"}, "last": {"op": "last", "field": "v"},
                }});
                let items: Vec<Value> = rows.into_iter().map(|(g, v)| value!({"g": g, "v": v})).collect();
                let expected = aggregate(config.clone(), Value::list(items.clone())).await.unwrap();
                let batches = items.chunks(size).map(<[Value]>::to_vec).collect();
                let streamed = node(config).unwrap().stream(value!({}), batches).await.unwrap();
                assert_eq!(streamed.outputs.get("result"), Some(&expected));
            });
        }
    }
}
