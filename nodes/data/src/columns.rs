//! The parameter `columns` of writers, which chooses, orders and computes what a row has.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value,
    data_warnings::reporting,
    expr::{EvaluationTime, Expr},
    node::{
        Body, BoxFuture, CallInputs, CallOutputs, Context, Emit, Inputs, Item, MAIN_PORT, Outcome, Outputs,
        Role, RunAsync, Setup, Stage, StageState, Streaming, Whole,
    },
};
use kailash_nodes_kit::field::{Field, ITEM, UnseenFields, at_item};
use schemars::JsonSchema;
use serde::Deserialize;

/// The fields to write, or an expression for each column.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a list of fields, or a map of expressions by column")]
#[schemars(transform = Role::Expression)]
pub(crate) enum ColumnsConfig {
    Fields(Vec<String>),
    Expressions(#[schemars(with = "std::collections::BTreeMap<String, String>")] Map),
}

enum ColumnSource {
    Field(Field),
    Expression(Box<Expr>),
}

/// Turns an item into a row with the configured columns.
#[derive(Clone)]
struct RowShape(Arc<[(Text, ColumnSource)]>);

impl ColumnsConfig {
    pub(crate) fn names(&self) -> Vec<String> {
        match self {
            Self::Fields(names) => names.clone(),
            Self::Expressions(sources) => sources.keys().map(Text::to_string).collect(),
        }
    }

    fn compile(&self, mut compile: impl FnMut(&str, &str) -> Result<Expr>) -> Result<RowShape> {
        let columns = match self {
            Self::Fields(names) => {
                names.iter().map(|name| (name.into(), ColumnSource::Field(Field::new(name)))).collect()
            }
            Self::Expressions(sources) => {
                let columns = sources.iter().map(|(name, source)| {
                    let source =
                        source.as_str().map_or_else(|| source.to_json(), |source| Ok(source.to_owned()))?;
                    Ok((
                        name.clone(),
                        ColumnSource::Expression(Box::new(compile(&format!("columns.{name}"), &source)?)),
                    ))
                });
                columns.collect::<Result<_>>()?
            }
        };
        Ok(RowShape(columns))
    }

    pub(crate) fn check(columns: Option<&Self>, setup: &mut Setup<'_>) -> Result<()> {
        columns
            .map(|columns| columns.compile(|place, source| setup.expression(place, source)))
            .transpose()
            .map(drop)
    }

    /// Makes the `body` of a writer shape the rows at its first input.
    pub(crate) fn apply(columns: Option<&Self>, mut body: Body) -> Result<Body> {
        let shape = columns.map(|columns| columns.compile(|_, source| Expr::compile(source))).transpose()?;
        let Some(shape) = shape.filter(|shape| !shape.0.is_empty()) else { return Ok(body) };
        if let Some(Whole::Future(write)) = body.whole.clone() {
            body.whole = Some(Whole::Future(Arc::new(ShapingBody { write, shape: shape.clone() })));
        }
        if let Some(Streaming::Stage(factory)) = body.streaming.clone() {
            body = body.with_stage(move |inputs: Inputs, cx: &Context| {
                let stage = ShapingStage {
                    writer: factory.open(inputs, cx)?,
                    unseen: shape.unseen(),
                    shape: shape.clone(),
                };
                Ok(Box::new(stage) as Box<dyn Stage>)
            });
        }
        Ok(body)
    }
}

impl RowShape {
    fn unseen(&self) -> UnseenFields {
        let fields = self.0.iter().filter_map(|(_, source)| {
            if let ColumnSource::Field(field) = source { Some(field.clone()) } else { None }
        });
        UnseenFields::new(fields)
    }

    fn row(&self, item: &Value, cx: &Context) -> Result<Value> {
        let _now = EvaluationTime::set(cx.logical_time());
        let cells = self.0.iter().map(|(name, source)| {
            let value = match source {
                ColumnSource::Field(_) if item.as_map().is_none() => {
                    return Err(Error::invalid(
                        "input.kind",
                        format!("a row must be a map if `columns` is set, not {}", item.kind()),
                    ));
                }
                ColumnSource::Field(field) => field.get(item).unwrap_or_default(),
                ColumnSource::Expression(expression) => reporting(cx, || expression.eval_item(ITEM, item))?,
            };
            Ok((name.clone(), value))
        });
        cells.collect::<Result<Map>>().map(Value::from)
    }

    fn shape_list(&self, inputs: &mut Inputs, cx: &Context) -> Result<()> {
        let items = Item::all(inputs.list(MAIN_PORT)?);
        let mut unseen = self.unseen();
        unseen.observe(&items, cx);
        unseen.report(cx);
        let rows = items
            .iter()
            .enumerate()
            .map(|(index, item)| self.row(&item.value, cx).map_err(|error| at_item(error, index)));
        inputs.set(MAIN_PORT, Value::list(rows.collect::<Result<_>>()?));
        Ok(())
    }
}

struct ShapingBody {
    write: Arc<dyn RunAsync>,
    shape: RowShape,
}

impl RunAsync for ShapingBody {
    fn run(&self, mut inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        let call = self.shape.shape_list(&mut inputs, &cx).map(|()| self.write.run(inputs, cx));
        Box::pin(async move { call?.await })
    }

    fn as_stage(&self, inputs_of: CallInputs, outputs_of: CallOutputs) -> Option<Box<dyn Stage>> {
        let shape = self.shape.clone();
        let shaped = move |item: &Value, cx: &Context| {
            let mut inputs = inputs_of(item, cx)?;
            shape.shape_list(&mut inputs, cx).map(|()| inputs)
        };
        self.write.as_stage(Arc::new(shaped), outputs_of)
    }
}

struct ShapingStage {
    writer: Box<dyn Stage>,
    shape: RowShape,
    unseen: UnseenFields,
}

/// Gives up the item that a row was made from, because that is what a dead letter must hold.
struct OriginalItems<'o> {
    out: &'o mut dyn Emit,
    /// Each row with its item.
    rows: Vec<(Item, Item)>,
}

#[async_trait]
impl Emit for OriginalItems<'_> {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.out.emit(port, items).await
    }

    async fn leave_out(&mut self, row: Item, error: Error) -> Result<()> {
        // A row with NaN does not equal itself.
        let position = self
            .rows
            .iter()
            .position(|(other, _)| *other == row)
            .or_else(|| self.rows.iter().position(|(other, _)| other.origin == row.origin));
        let item = position.map_or(row, |position| self.rows.remove(position).1);
        self.out.leave_out(item, error).await
    }

    fn commit(&mut self, state: &mut StageState) -> Result<()> {
        self.out.commit(state)
    }

    async fn flush(&mut self) -> Result<()> {
        self.out.flush().await
    }
}

#[async_trait]
impl Stage for ShapingStage {
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        self.unseen.observe(&items, cx);
        let mut rows = Vec::with_capacity(items.len());
        for item in items {
            match self.shape.row(&item.value, cx) {
                Ok(row) => rows.push((item.with_value(row), item)),
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        let batch = rows.iter().map(|(row, _)| row.clone()).collect();
        self.writer.process(port, batch, cx, &mut OriginalItems { out, rows }).await
    }

    fn keeps_state(&self) -> bool {
        self.writer.keeps_state()
    }

    fn state(&mut self) -> Option<&mut StageState> {
        self.writer.state()
    }

    async fn resume(&mut self, cx: &Context) -> Result<()> {
        self.writer.resume(cx).await
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        self.writer.finish(cx, out).await
    }
}
