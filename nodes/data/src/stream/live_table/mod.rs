//! A table that a node reads through another node type, and reads again while items arrive.

mod columns;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Map, NodeConfig, Path, Result, Text, Value,
    exec::Monotonic,
    node::{BuildContext, Context, Effect, Inputs, Outcome, Output, Requirement, Role, Setup, Whole},
    validate::Issue,
    value,
};
use kailash_nodes_kit::policy::FileAccess;
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) use self::columns::{KeyColumns, Trimming, find_by_key, tidy_rows, unknown_column};
use super::split::elements_of;
use crate::{
    keyed::{Key, Seconds, field_is_taken, with_fields},
    table::edited::{DEFAULT_SETTLE, EditedFile, FileState},
};

/// A table may take at most this share of the time to be read again.
const MIN_PAUSE_PER_READ: u32 = 10;
/// The node types that read a table from their `file_path`.
const FILE_READERS: [&str; 3] = ["CSVReader", "JSONReader", "JSONLinesReader"];

/// Where the rows of a table come from.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a file, a list of rows, or a map of `type` and `config`")]
#[schemars(transform = Role::ReadFile)]
pub(super) enum TableConfig {
    /// A CSV file, a workbook, or a file of JSON or JSON Lines.
    File(String),
    /// The rows themselves.
    Rows(#[schemars(with = "Vec<serde_json::Value>")] Vec<Value>),
    /// A node that returns them.
    Node(TableNode),
}

/// A node that returns a table, such as `SQLDatabase` or `EdgeData`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TableNode {
    /// The name of the node type.
    #[serde(rename = "type")]
    #[schemars(transform = Role::Data)]
    type_name: String,
    /// Its parameters.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    #[schemars(transform = Role::Data)]
    config: Map,
    /// The output that holds the rows, with an optional dot path. Defaults to `data`, or else the first output.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    output: Option<String>,
}

pub(super) fn default_refresh() -> Seconds {
    Seconds(2_000_000)
}

pub(super) fn default_settle() -> Seconds {
    Seconds(DEFAULT_SETTLE.as_micros().try_into().unwrap_or_default())
}

/// A validated [`TableConfig`].
#[derive(Clone, Debug)]
pub(super) enum TableSource {
    Rows(Value),
    Node { config: Box<NodeConfig>, requires: Vec<Requirement>, output: Path, file: Option<String> },
}

impl TableSource {
    /// Returns whether it is known that getting the rows changes nothing.
    pub(super) fn only_reads(&self) -> bool {
        match self {
            Self::Rows(_) => true,
            Self::Node { config, .. } => config.only_reads(&inputs_of(config)),
        }
    }
}

/// Returns the inputs with which the node of a table is called.
fn inputs_of(config: &NodeConfig) -> Inputs {
    let values = config.ports.inputs.iter().zip(&config.inputs);
    values.map(|(input, value)| value.clone().or_else(|| input.default.clone())).collect()
}

impl TableConfig {
    /// Validates the source as any node is, including by the node policy. Returns `None` after it has reported issues.
    pub(super) fn configure(&self, setup: &mut Setup<'_>) -> Result<Option<TableSource>> {
        let node = match self {
            Self::Rows(rows) => return Ok(Some(TableSource::Rows(Value::list(rows.clone())))),
            Self::Node(node) => node.clone(),
            Self::File(path) => {
                let type_name = match path.to_lowercase().rsplit('.').next() {
                    Some("json") => "JSONReader",
                    Some("jsonl" | "ndjson") => "JSONLinesReader",
                    _ => "CSVReader",
                };
                let config = value!({"file_path": (path.as_str())}).into_map().unwrap_or_default();
                TableNode { type_name: type_name.to_owned(), config, output: None }
            }
        };
        let registered = setup.registry.get(&node.type_name).map_err(|error| error.at("table.type"))?;
        let in_table = |issue: Issue| {
            let place = issue
                .place
                .as_ref()
                .filter(|_| matches!(self, Self::Node(_)))
                .map(|place| format!(".{place}"));
            issue.at(format!("config.table{}", place.unwrap_or_default()))
        };
        let config = match registered.configure(&node.config, setup.registry, &setup.nesting.inner()) {
            Ok(config) => config,
            Err(issues) => {
                setup.issues.extend(issues.into_iter().map(in_table));
                return Ok(None);
            }
        };
        let mut inputs = config.ports.inputs.iter().zip(&config.inputs);
        if let Some((input, _)) = inputs.find(|(input, value)| input.required && value.is_none()) {
            return Err(Error::missing("input.missing", format!("the table's node needs `{}`", input.name))
                .at("table.config"));
        }
        let outputs = &config.ports.outputs;
        let default = outputs.iter().find(|output| output.name == "data").or(outputs.first());
        let output = Path::parse(
            node.output.as_deref().or(default.map(|output| output.name.as_str())).unwrap_or_default(),
        );
        let file_path = node.config.get("file_path").and_then(Value::as_str);
        let file = file_path.filter(|_| FILE_READERS.contains(&registered.spec().name)).map(str::to_owned);
        setup.effect = Effect::Idempotent;
        Ok(Some(TableSource::Node {
            config: Box::new(config),
            requires: registered.spec().requires.clone(),
            output,
            file,
        }))
    }
}

/// The built node that reads a table.
struct TableReader {
    body: Whole,
    inputs: Inputs,
    outputs: Arc<[Output]>,
    output: Path,
}

impl TableReader {
    async fn read(&self, cx: &Context) -> Result<Value> {
        let outcome = match &self.body {
            Whole::Inline(body) | Whole::Compute(body) => body.run(self.inputs.clone(), cx)?,
            Whole::Future(body) => body.run(self.inputs.clone(), cx.clone()).await?,
            Whole::Scope(_) => return Err(not_a_reader()),
        };
        let Outcome::Done(values) = outcome else { return Err(not_a_reader()) };
        let named =
            self.outputs.iter().zip(values).filter_map(|(output, value)| Some((output.name.clone(), value?)));
        let rows =
            self.output.resolve(&named.collect::<Map>().into()).map_err(Text::clone).and_then(|rows| {
                match rows {
                    Value::Null => Err("null".into()),
                    rows => Ok(rows),
                }
            });
        rows.map_err(|missing| {
            Error::missing("table.source", format!("the table's node has returned no rows at `{missing}`"))
        })
    }
}

fn not_a_reader() -> Error {
    Error::invalid("table.source", "this node type cannot return a table")
        .with_hint("use a reader, a query or a request")
}

/// The index `T` of a table's current rows.
pub(super) struct LiveTable<T> {
    reader: Option<Arc<TableReader>>,
    /// The file that the reader reads, if it reads one.
    file: Option<EditedFile>,
    refresh: Duration,
    rows: Value,
    pub(super) index: Option<Arc<T>>,
    next_read: Option<Monotonic>,
}

/// A clone starts without an index.
impl<T> Clone for LiveTable<T> {
    fn clone(&self) -> Self {
        Self {
            reader: self.reader.clone(),
            file: self.file.as_ref().map(EditedFile::unread),
            refresh: self.refresh,
            rows: self.rows.clone(),
            index: None,
            next_read: None,
        }
    }
}

impl<T> LiveTable<T> {
    pub(super) fn new(
        source: Option<&TableSource>,
        refresh: Seconds,
        settle: Seconds,
        cx: &BuildContext<'_>,
    ) -> Result<Self> {
        let refresh = refresh.duration();
        let mut table =
            Self { reader: None, file: None, refresh, rows: Value::Null, index: None, next_read: None };
        match source.ok_or_else(|| Error::internal("a table was not configured"))? {
            TableSource::Rows(rows) => table.rows = rows.clone(),
            TableSource::Node { config, requires, output, file } => {
                requires.iter().try_for_each(|requirement| cx.services.check(requirement))?;
                let ports = &config.ports;
                let names: Vec<Text> = ports.inputs.iter().map(|input| input.name.clone()).collect();
                let body =
                    config.build(&BuildContext { services: cx.services, node: cx.node, inputs: &names })?;
                table.reader = Some(Arc::new(TableReader {
                    body: body.whole.ok_or_else(not_a_reader)?,
                    inputs: inputs_of(config),
                    outputs: Arc::clone(&ports.outputs),
                    output: output.clone(),
                }));
                if let Some(file) = file {
                    table.file = Some(EditedFile::new(FileAccess::of(cx).readable(file)?, settle.duration()));
                }
            }
        }
        Ok(table)
    }

    /// Returns whether the rows can change while the node runs.
    pub(super) fn can_change(&self) -> bool {
        self.reader.is_some()
    }

    pub(super) fn is_file(&self) -> bool {
        self.file.is_some()
    }

    /// Reads the table if it is due, and gives rows that have changed to `index`. A table that cannot be read again
    /// stays as it was, with a warning.
    ///
    /// # Errors
    /// There is no table yet. In a flow the error is temporary, so that items wait for it.
    pub(super) async fn refresh(
        &mut self,
        cx: &Context,
        index: impl FnOnce(&[Value]) -> Result<T> + Send,
    ) -> Result<Arc<T>> {
        let now = cx.clock().monotonic();
        let is_due = self.can_change() && self.next_read.is_some_and(|next| next <= now);
        if let Some(current) = self.index.as_ref().filter(|_| !is_due) {
            return Ok(Arc::clone(current));
        }

        self.next_read = Some(now.after(self.refresh));
        let error = match self.update(cx, index).await {
            Ok(current) => return Ok(current),
            Err(error) => error,
        };

        let place = error.place().map(|place| format!("{place}: ")).unwrap_or_default();
        let message = format!("cannot read the table: {place}{}", error.message());
        if let Some(previous) = &self.index {
            let way_out = error.hint().map(|hint| format!("; {hint}")).unwrap_or_default();
            cx.warn("table.stale", 1, || {
                Error::invalid("table.stale", message)
                    .with_hint(format!("the previous rows still apply{way_out}"))
            });
            return Ok(Arc::clone(previous));
        }
        if cx.flow_start().is_some() && error.kind() != ErrorKind::Cancelled {
            let waiting = Error::new(ErrorKind::Unavailable, "table.source", message);
            return Err(error.hint().into_iter().fold(waiting, Error::with_hint));
        }
        Err(error)
    }

    /// Returns the index of the latest rows that have settled.
    async fn update(
        &mut self,
        cx: &Context,
        index: impl FnOnce(&[Value]) -> Result<T> + Send,
    ) -> Result<Arc<T>> {
        let (rows, started) = loop {
            match (self.check_file()?, &self.index) {
                (FileState::Unchanged, Some(current)) => return Ok(Arc::clone(current)),
                (FileState::Unsettled { wait, has_known_age: true }, Some(current)) => {
                    self.next_read = Some(cx.clock().monotonic().after(wait.min(self.refresh)));
                    return Ok(Arc::clone(current));
                }
                // Items wait if there are no other rows, or if those may have been replaced long ago.
                (FileState::Unsettled { wait, .. }, _) => tokio::time::sleep(wait).await,
                (FileState::Settled | FileState::Unchanged, _) => {
                    let started = cx.clock().monotonic();
                    let rows = match &self.reader {
                        Some(reader) => reader.read(cx).await,
                        None => Ok(self.rows.clone()),
                    };
                    if !self.file.as_ref().is_some_and(EditedFile::has_changed) {
                        break (rows, started);
                    }
                }
            }
        };

        let current = rows.and_then(|rows| self.replace_rows(rows, index));
        let took = cx.clock().monotonic().saturating_since(started);
        self.next_read = Some(started.after(self.refresh.max(took * MIN_PAUSE_PER_READ)));
        current
    }

    fn check_file(&mut self) -> Result<FileState> {
        let Some(file) = &mut self.file else { return Ok(FileState::Settled) };
        file.check().map_err(|error| match error.kind() {
            ErrorKind::Unavailable => error.with_hint("if a program replaces it as a whole, set `settle: 0`"),
            _ => error,
        })
    }

    fn replace_rows(&mut self, rows: Value, index: impl FnOnce(&[Value]) -> Result<T>) -> Result<Arc<T>> {
        let current = match &self.index {
            Some(current) if rows == self.rows => Arc::clone(current),
            _ => Arc::new(index(&rows_of(rows.clone())?)?),
        };

        self.index = Some(Arc::clone(&current));
        self.rows = rows;
        if let Some(file) = &mut self.file {
            file.accept();
        }
        Ok(current)
    }
}

/// Returns the rows of a list. The entries of a map become rows with the column `key`.
fn rows_of(table: Value) -> Result<Vec<Value>> {
    let Value::Map(entries) = &table else { return elements_of(table) };

    let mut rows = Vec::with_capacity(entries.len());
    for (key, row) in entries.iter() {
        let key = Value::from(key.clone());
        if row.get("key").is_some_and(|own| Key::new(own.clone()).ok() != Key::new(key.clone()).ok()) {
            return Err(field_is_taken("an entry of the table", "key")
                .with_hint("rename the field, or write the table as a list of rows"));
        }
        rows.push(with_fields(row.clone(), [("key", key)]));
    }
    Ok(rows)
}
