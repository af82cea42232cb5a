//! Checks that table rows stay in columnar form from the reader through `Filter` and `Map`, in streams and in lists.

use async_trait::async_trait;
use kailash::{
    Kind, LocalRuntime, Params, Registry, Result, Settings, Value, WorkflowBuilder,
    columns::{Columns, segments},
    node::{
        Body, BuildContext, Context, Emit, Input, Inputs, Item, NodeType, Outcome, Output, Outputs, Spec,
        Stage,
    },
    value,
};

/// Counts the rows that arrive as columns.
#[derive(serde::Deserialize, schemars::JsonSchema)]
struct CountColumns {}

impl NodeType for CountColumns {
    fn spec() -> Spec {
        Spec::new("CountColumns", "test", "Counts the rows that arrive as columns.")
            .inputs([Input::required("data", Kind::List, "The rows.").streaming()])
            .outputs([Output::new("rows", Kind::Int, "Their number.")])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let count_list = |mut inputs: Inputs, _: &Context| {
            let list = inputs.list(0)?;
            let rows: usize =
                segments(&list).filter_map(|segment| segment.batch).map(|(_, rows)| rows.len()).sum();
            Ok(Outcome::Done(Outputs::one(rows)))
        };
        Ok(Body::compute(count_list)
            .with_stage(|_: Inputs, _: &Context| Ok(Box::new(ColumnRowCounter(0)) as Box<dyn Stage>)))
    }
}

struct ColumnRowCounter(usize);

#[async_trait]
impl Stage for ColumnRowCounter {
    async fn process(&mut self, _: usize, _: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        Ok(())
    }

    async fn process_columns(
        &mut self,
        _: usize,
        columns: Columns,
        _: &Context,
        _: &mut dyn Emit,
    ) -> Result<()> {
        self.0 += columns.len();
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::one(self.0))
    }
}

#[test]
fn rows_stay_columns_through_filters_and_maps() {
    let folder = tempfile::tempdir().expect("a folder");
    let note = "x".repeat(200);
    let rows: String = (0..15_000).map(|id| format!("{id},{}.5,{note}\n", id % 10)).collect();
    std::fs::write(folder.path().join("in.csv"), format!("id,price,note\n{rows}")).expect("a file");
    let mut registry = Registry::new();
    kailash::register_all(&mut registry).expect("the catalog registers");
    registry.register::<CountColumns>().expect("a new name");
    let services = kailash::services_in(folder.path()).expect("services");
    let runtime = LocalRuntime::with_settings(services, Settings::default()).expect("settings");
    // 6,000 rows pass the filter. In a list, the rows of the first mebibyte are plain values.
    for (is_stream, min) in [(true, 5990), (false, 3000)] {
        let mut builder = WorkflowBuilder::new("columns");
        builder
            .add_node("CSVReader", "read", value!({"file_path": "in.csv", "infer_types": true}))
            .add_node(
                "Filter",
                "few",
                value!({"field": "price", "operator": ">", "value": 2, "condition": "id % 2"}),
            )
            .add_node("Map", "pick", value!({"expression": "{'id': id, 'gross': price * 1.19}"}))
            .add_node("CountColumns", "count", value!({}));
        for (from, to) in [
            ("read.data", "few.data"),
            ("few.filtered_data", "pick.data"),
            ("pick.mapped_data", "count.data"),
        ] {
            let connection = builder.connect(from, to);
            if is_stream {
                connection.stream();
            }
        }
        let workflow = builder.build(&registry).expect("a valid workflow");
        let (results, _) = runtime.execute(&workflow, Params::new()).expect("it runs");
        let rows = results.get("count", "rows").and_then(Value::as_u64).expect("a count");
        assert!((min..=6000).contains(&rows), "{rows} rows as columns; stream: {is_stream}");
    }
}
