//! `EdgeModel`: the operations on a model, with its schema in the config.

use kailash_core::{
    Error, Kind, Map, Result, Value, from_value,
    node::{Body, BuildContext, Effect, Inputs, NodeType, Outputs, Setup, Spec},
    ports,
};
use kailash_edge::data::DataService;
use kailash_nodes_kit::operation;
use kailash_nodes_sql::{Address, PooledDatabase};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{DynamicModel, ModelQuery, ModelSchema, ModelService};

/// The supported operations, separated by spaces.
const OPERATIONS: &str = "create read update delete query count";

/// Creates, reads, updates, deletes, queries and counts the records of a model.
///
/// With `edge_enabled`, a write succeeds on this host without a network and travels to the other replicas. Edits of
/// different fields merge, and edits of the same field are kept as a conflict. Queries run on a SQL table that follows
/// this host's replica. Without `edge_enabled`, the model is only that table.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EdgeModelNode {
    /// The schema. The first operation creates the model, or upgrades it to this version.
    model: ModelSchema,
    /// The database of the table, as for `SQLDatabase`. The default is the host's `models.database`, and
    /// `sqlite::memory:` without a host.
    #[serde(default)]
    connection_string: Option<Address>,
}

ports! {
    inputs In {
        OPERATION as Selector: required(Kind::Text, "One of create, read, update, delete, query and count."),
        KEY as Data: optional(
            Kind::Any,
            "The key of the record; for read, update and delete. The default is the key in `record`.",
        ),
        RECORD as Data: optional(Kind::Map, "The record, for create; the fields to change, for update."),
        FILTER as Data: optional(
            Kind::Map,
            "Conditions for query and count: `{field: value}`, `{field: {operator: value}}`, `$and`, `$or` and \
             `$not`. The operators are eq, ne, lt, lte, gt, gte, in, starts_with and contains.",
        ),
        ORDER_BY as Data: optional(Kind::List, "The fields to sort by, with `-` before a descending one."),
        LIMIT: optional(
            Kind::Int,
            "The most records of a query, up to 10000. Without it, a query that matches more fails.",
        ),
        OFFSET: optional(Kind::Int, "The number of records that a query skips."),
    }
    outputs Out {
        RECORD: new(Kind::Any, "The record, null if there is none; for create, read and update."),
        FOUND: new(Kind::Bool, "Whether there was a record; for read and delete."),
        RECORDS: new(Kind::List, "The records; for query."),
        COUNT: new(Kind::Int, "The number of records; for query and count."),
        REJECTED: new(
            Kind::Int,
            "The number of the model's records that do not fit its schema and are left out; for query and count.",
        ),
    }
}

impl NodeType for EdgeModelNode {
    fn spec() -> Spec {
        Spec::new("EdgeModel", "edge", "Stores and queries records with a schema, replicated between hosts.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Effectful)
            .requires::<DataService>("data")
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        operation::validate_configured(setup, |name| {
            operation::validate("model.operation", name, OPERATIONS)
        })?;
        // A repeated create fails, and a repeated delete has another result.
        if matches!(
            setup.config.get("operation").and_then(Value::as_str),
            Some("read" | "update" | "query" | "count")
        ) {
            setup.effect = Effect::Idempotent;
        }
        if let Some(address) = &self.connection_string {
            PooledDatabase::validate(address).map_err(|error| error.at("connection_string"))?;
        }
        self.model.validate().map_err(|error| error.at("model"))
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        matches!(constants.get(In::OPERATION).and_then(Value::as_str), Some("read" | "query" | "count"))
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut service = ModelService::of(cx.services)?;
        if let Some(address) = &self.connection_string {
            service = service.with_database(address.clone())?;
        }
        let model = service.model(self.model.clone())?;
        Ok(Body::future(move |inputs, _| {
            let model = model.clone();
            async move { run(&model, inputs).await.map(Into::into) }
        }))
    }
}

async fn run(model: &DynamicModel, mut inputs: Inputs) -> Result<Outputs> {
    let name = inputs.text(In::OPERATION)?;
    let missing = |input| operation::missing_input("model.input", &name, input);
    let record: Option<Map> = take(&mut inputs, In::RECORD, "record")?;
    let key = inputs.take(In::KEY).filter(|key| !key.is_null());
    let key = key.or_else(|| record.as_ref()?.get_cloned(&model.schema().key)).ok_or_else(|| missing("key"));
    let record = record.ok_or_else(|| missing("record"));
    let filter = take(&mut inputs, In::FILTER, "filter")?.unwrap_or_default();

    let mut outputs = Outputs::none(Out::LEN);
    match name.as_str() {
        "create" => outputs.set(Out::RECORD, model.create(&record?).await?),
        "read" => {
            let record = model.read(&key?).await?;
            outputs.set(Out::FOUND, record.is_some());
            outputs.set(Out::RECORD, record);
        }
        "update" => outputs.set(Out::RECORD, model.update(&key?, &record?).await?),
        "delete" => outputs.set(Out::FOUND, model.delete(&key?).await?),
        "query" => {
            let query = ModelQuery {
                filter,
                order_by: take(&mut inputs, In::ORDER_BY, "order_by")?.unwrap_or_default(),
                limit: take(&mut inputs, In::LIMIT, "limit")?,
                offset: take(&mut inputs, In::OFFSET, "offset")?.unwrap_or_default(),
            };
            let outcome = model.query(&query).await?;
            outputs.set(Out::COUNT, outcome.found.len());
            outputs.set(Out::RECORDS, outcome.found.into_iter().map(Value::from).collect::<Value>());
            outputs.set(Out::REJECTED, outcome.rejected);
        }
        "count" => {
            let outcome = model.count(&filter).await?;
            outputs.set(Out::COUNT, outcome.found);
            outputs.set(Out::REJECTED, outcome.rejected);
        }
        _ => return Err(operation::unknown_operation("model.operation", &name, OPERATIONS)),
    }
    Ok(outputs)
}

/// Takes an optional input.
fn take<T: serde::de::DeserializeOwned>(inputs: &mut Inputs, index: usize, name: &str) -> Result<Option<T>> {
    from_value(&inputs.take(index).unwrap_or_default())
        .map_err(|error| Error::invalid("model.input", error.message()).at(name))
}
