//! `Lookup`: adds to each item the row of its key, from a table that refreshes itself.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    comparison::display_value,
    expr::EvaluationTime,
    node::{Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Outputs, Role, Setup, Spec, Stage},
    ports,
    reading::is_gap,
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::live_table::{
    KeyColumns, LiveTable, TableConfig, TableSource, Trimming, default_refresh, default_settle, find_by_key,
    tidy_rows, unknown_column,
};
use crate::keyed::{Key, KeyConfig, KeyReader, Seconds, collect_outputs, with_fields};

const MISSING: &str = "missing";

/// Adds the columns of a table's row to each item. The whole table is in memory.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Lookup {
    /// A file (CSV, a workbook, JSON, JSON Lines), a list of rows, or a node that returns them:
    /// `{type: SQLDatabase, config: {...}}`. A map counts as rows with the column `key`.
    table: TableConfig,
    /// An expression for the key of an item, or a list of them. Text that holds a number matches that number.
    key: KeyConfig,
    /// The column that holds the key, or a list of them, in any letter case. Defaults to the name of the item's field.
    #[serde(default, rename = "match")]
    columns: Option<KeyColumns>,
    /// The field that receives the row. If omitted, the item gets each column that it has no field for.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    field: Option<Text>,
    /// The row for keys that the table lacks. With it, there is no output `missing`.
    #[serde(default)]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    #[schemars(transform = Role::Data)]
    default: Option<Map>,
    /// How old the table may be when an item arrives. A file is read only if it has changed.
    #[serde(default = "default_refresh")]
    refresh: Seconds,
    /// How long a file must stay unchanged before it is read, so that one which is being saved does not count. With 0,
    /// it is read at once, even if it is empty.
    #[serde(default = "default_settle")]
    settle: Seconds,
    #[serde(skip)]
    source: Option<TableSource>,
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        FOUND: new(Kind::List, "The items with their row.").streaming(),
        MISSING: new(
            Kind::List,
            "The items without a row. They fail if the workflow does not read this output.",
        ).streaming(),
    }
}

impl NodeType for Lookup {
    fn spec() -> Spec {
        Spec::new(
            "Lookup",
            "stream",
            "Adds to each item the row of its key, from a table that refreshes itself.",
        )
        .ports(In)
        .ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let key = KeyReader::new(Some(&self.key))?;
        setup.issues.extend(key.expressions().flat_map(|key| key.warnings("key")).map(Issue::in_config));
        KeyColumns::resolve(self.columns.as_ref(), &key)?;
        if self.default.is_some() {
            setup.ports.outputs = setup.ports.outputs[..1].into();
        }
        self.source = self.table.configure(setup)?;
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        self.source.as_ref().is_some_and(TableSource::only_reads)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut key = KeyReader::new(Some(&self.key))?;
        key.is_matched = true;
        let stage = LookupStage {
            table: LiveTable::new(self.source.as_ref(), self.refresh, self.settle, cx)?,
            columns: KeyColumns::resolve(self.columns.as_ref(), &key)?.into(),
            key,
            field: self.field.clone(),
            default: self.default.clone().map(Value::from),
        };
        let outputs = if self.default.is_some() { 1 } else { 2 };
        let for_lists = stage.clone();
        let on_list = move |mut inputs: Inputs, cx: Context| {
            let stage = Box::new(for_lists.clone());
            async move { collect_outputs(stage, inputs.list(In::DATA)?, outputs, &cx).await.map(Into::into) }
        };
        Ok(Body::future(on_list)
            .with_stage(move |_: Inputs, _: &Context| Ok(Box::new(stage.clone()) as Box<dyn Stage>)))
    }
}

#[derive(Clone)]
struct LookupStage {
    table: LiveTable<HashMap<Key, Value>>,
    key: KeyReader,
    columns: Arc<[Text]>,
    field: Option<Text>,
    default: Option<Value>,
}

/// Returns the rows by the key in their `columns`. Of several with one key, the first counts.
fn index(rows: &[Value], columns: &[Text], cx: &Context) -> Result<HashMap<Key, Value>> {
    if let Some(column) =
        columns.iter().find(|column| !rows.is_empty() && rows.iter().all(|row| row.get(column).is_none()))
    {
        return Err(unknown_column(column, "match", rows));
    }
    let mut by_key = HashMap::with_capacity(rows.len());
    for (position, row) in rows.iter().enumerate().rev() {
        if columns.iter().all(|column| row.get(column).is_none_or(is_gap)) {
            report_row_without_key(position + 1, row, cx);
            continue;
        }

        let key =
            Key::for_matching(columns.iter().map(|column| row.get(column).cloned().unwrap_or_default()))?;
        if by_key.insert(key.clone(), row.clone()).is_some_and(|later| later != *row) {
            let message =
                || format!("several rows have the key {}; the first counts", display_value(&key.to_value()));
            cx.warn("table.duplicate", 1, || Error::invalid("table.duplicate", message()));
        }
    }
    Ok(by_key)
}

/// Warns of a row that no item can get, unless it is blank.
fn report_row_without_key(number: usize, row: &Value, cx: &Context) {
    if row.as_map().is_some_and(|cells| !cells.values().all(is_gap)) {
        cx.warn("table.key", 1, || {
            Error::missing("table.key", format!("row {number} of the table has no key, so no item gets it"))
                .with_hint("fill in its key, or remove the row")
        });
    }
}

impl LookupStage {
    /// Returns the current rows by their key.
    async fn rows(&mut self, cx: &Context) -> Result<Arc<HashMap<Key, Value>>> {
        // Spaces in the values of a query or a document may be meant.
        let trimming = if self.table.is_file() { Trimming::AllColumns } else { Trimming::KnownColumns };
        let read = |rows: &[Value]| {
            // Items get the same fields from a row as from the default.
            let default =
                self.default.as_ref().and_then(Value::as_map).filter(|_| trimming == Trimming::AllColumns);
            let known: Vec<Text> =
                self.columns.iter().chain(default.into_iter().flat_map(Map::keys)).cloned().collect();
            index(&tidy_rows(rows, &known, trimming, cx), &self.columns, cx)
        };
        self.table.refresh(cx, read).await
    }

    fn with_row(&self, item: &Value, row: &Value, cx: &Context) -> Value {
        if let Some(field) = &self.field {
            return with_fields(item.clone(), [(field.as_str(), row.clone())]);
        }
        let columns = row.as_map().into_iter().flatten().filter(|(name, value)| {
            let own = item.get(name);
            if own.is_some_and(|own| own != *value) && !self.columns.contains(name) {
                cx.warn("table.column", 1, || {
                    Error::invalid(
                        "table.column",
                        format!("the item keeps its own `{name}`, which the table has too"),
                    )
                    .with_hint("set `field` to put the row under a name")
                });
            }
            own.is_none()
        });
        with_fields(item.clone(), columns.map(|(name, value)| (name.as_str(), value.clone())))
    }
}

#[async_trait]
impl Stage for LookupStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let rows = self.rows(cx).await?;
        let mut found = Vec::with_capacity(items.len());
        let mut missing = Vec::new();
        for item in items {
            let key = {
                let _now = EvaluationTime::set(cx.logical_time());
                self.key.read(&item.value)
            };
            match key.map(|key| (find_by_key(&rows, &key).or(self.default.as_ref()), key)) {
                Ok((Some(row), _)) => found.push(item.with_value(self.with_row(&item.value, row, cx))),
                Ok((None, key)) if cx.is_unread(MISSING) => {
                    let error = Error::missing(
                        "table.key",
                        format!("the table has no row for {}", display_value(&key.to_value())),
                    );
                    out.leave_out(item, error.with_hint("link the output `missing`, or set `default`"))
                        .await?;
                }
                Ok((None, _)) => missing.push(item),
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        out.emit(Out::FOUND, found).await?;
        // With a `default`, the node lacks this output.
        if missing.is_empty() {
            return Ok(());
        }
        out.emit(Out::MISSING, missing).await
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}
