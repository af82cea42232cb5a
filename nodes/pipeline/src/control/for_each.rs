//! The steps of a `foreach` stage.

use kailash_core::{
    Map, Result, Text, Value,
    node::{Context, Inputs, Outcome},
    value,
};

use super::{ControlNode, OpenedBlock};
use crate::{
    components::Fields,
    halt::{Halt, skipped_record},
    limit_error,
    ports::{self, InputFamily},
    record,
    stage::outputs,
};

pub(crate) const LOOP_SETTINGS: &[&str] = &[
    "items",
    "loop_stages",
    "item_variable",
    "index_variable",
    "collect_results",
    "parallel",
    "max_parallel",
    "break_on_error",
    "filter_expression",
];

/// The maximum number of items of a loop, multiplied by those of the loops around it.
const MAX_ITERATIONS: u64 = 100_000;

/// Filters the items. Each becomes the `record` that the stages of the loop read, with the number of `iterations` of
/// this loop and those around it.
pub(super) fn open(node: &ControlNode, settings: &Map, inputs: &Inputs) -> Result<OpenedBlock> {
    let fields = Fields::new(settings);
    let all = fields.required::<Vec<Value>>("items")?;
    let total = all.len();
    let filter = node.filter.as_ref().map(|filter| filter.get(settings)).transpose()?.flatten();
    let selected = match filter {
        Some(filter) => filter.select(&all)?,
        None => all,
    };
    let enclosing = node.input(ports::ITEM, inputs).and_then(|item| item.get("iterations")?.as_u64());
    let iterations = enclosing.unwrap_or(1).saturating_mul(selected.len() as u64);
    if iterations > MAX_ITERATIONS {
        let nested = if enclosing.is_some() { " with the loops around it" } else { "" };
        let message =
            format!("the loop has {iterations} iterations{nested}, and the limit is {MAX_ITERATIONS}");
        return Err(limit_error(message).with_fixed_limit("split the items over several runs"));
    }
    let item_variable = fields.or::<Text>("item_variable", "item".into())?;
    let index_variable = fields.or::<Text>("index_variable", "index".into())?;
    let to_item = |(index, item): (usize, &Value)| {
        let mut variables = record([("current_item", item.clone()), ("current_index", index.into())]);
        variables.insert(item_variable.clone(), item.clone());
        variables.insert(index_variable.clone(), index);
        value!({"record": variables, "iterations": iterations})
    };
    let data = selected.iter().enumerate().map(to_item).collect();
    let state = record([
        ("total", total.into()),
        ("items", selected.into()),
        ("collects", fields.or::<bool>("collect_results", true)?.into()),
        ("breaks", fields.or::<bool>("break_on_error", true)?.into()),
    ]);
    Ok(OpenedBlock { state, data, timeout_ms: None })
}

/// Outputs the `result` for one item, and the `records` that later stages read as `STAGE_iter_N`. The output for an
/// item that failed is null.
pub(super) fn end_item(node: &ControlNode, inputs: &Inputs, _: &Context) -> Result<Outcome> {
    match node.halt(inputs)? {
        Some(Halt::Error(_)) if !node.state("breaks", inputs).is_truthy_in_python() => {
            return Ok(outputs([Value::Null, Value::Null]));
        }
        Some(halt) => return Err(halt.into_break()),
        None => {}
    }
    let mut item = record([("result", node.runtime.upstream(&node.runtime.stage, inputs).into())]);
    if node.settings.contains_key("keeps_records") {
        let records =
            node.runtime.layout.members(inputs).filter(|(family, ..)| *family == InputFamily::Upstream);
        item.insert("records", records.map(|(_, id, record)| (id.clone(), record.clone())).collect::<Map>());
    }
    Ok(outputs([item.into(), Value::Null]))
}

pub(super) fn close(node: &ControlNode, inputs: &Inputs, _: &Context) -> Result<Outcome> {
    let control = match node.input(ports::ERROR, inputs) {
        Some(error) => Some(node.runtime.pass_on(Halt::from_break(error)?)?),
        None => node.not_entered(inputs),
    };
    if let Some(control) = control {
        return Ok(outputs([skipped_record(), control, skipped_record(), Map::new().into()]));
    }
    let finished = node.input(ports::RESULTS, inputs).and_then(Value::as_list).unwrap_or_default();
    let mut iterations = Map::new();
    for (index, item) in finished.iter().enumerate() {
        for (id, record) in item.get("records").and_then(Value::as_map).into_iter().flatten() {
            iterations.insert(format!("{id}_iter_{index}"), record.clone());
        }
    }
    let collects = node.state("collects", inputs).is_truthy_in_python();
    let results = finished.iter().filter(|_| collects).filter_map(|item| item.get("result").cloned());
    let items = node.state("items", inputs);
    let selected = items.as_list().unwrap_or_default();
    let total = node.state("total", inputs).as_u64().unwrap_or_default();
    let output = record([
        ("total_items", total.into()),
        ("processed_items", selected.len().into()),
        ("skipped_items", total.saturating_sub(selected.len() as u64).into()),
        ("current_item", selected.first().cloned().into()),
        ("current_index", 0.into()),
        ("items_to_process", items.clone()),
        ("results", results.collect()),
        ("is_complete", (finished.len() == selected.len()).into()),
    ]);
    Ok(outputs([output.into(), Value::Null, skipped_record(), iterations.into()]))
}
