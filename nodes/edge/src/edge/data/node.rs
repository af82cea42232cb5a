//! `EdgeData`: spec and config of the node that reads and writes replicated entries.

use kailash_core::{
    Error, ErrorKind, Kind, Result, Retry, Value,
    import::{SdkConfig, SdkNode},
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Output, Setup, Spec},
    ports,
};
use kailash_edge::{
    data::{DataService, check_name},
    sync::IdempotencyKey,
};
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    CODES,
    choices::{ACTION, CONFLICT_RESOLUTION, CONSISTENCY, DataAction, EDGE_STRATEGY, MERGE, RESOLUTION},
    invalid_input,
    request::DataRequest,
};
use crate::edge::{operation_inputs::OperationInputs, outputs::to_port_outputs};

/// Reads and writes entries that are replicated between hosts. Only strong ones need a majority; the others can be
/// written offline, and merge later.
///
/// A write creates its collection. Without `collection`, the name follows from the settings, such as `default`,
/// `default.strong` or `default.gdpr`. The other actions then use the newest entry of the key in any such collection.
///
/// A run never repeats an `add` on its own. A flow repeats an item after a crash or a timeout, and the item's
/// idempotency key makes it count once.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EdgeData {
    /// Whether the node is declared idempotent.
    #[serde(skip)]
    is_idempotent: bool,
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    #[serde(default)]
    fail_on_error: Option<bool>,
}

ports! {
    inputs In {
        ACTION as Selector: with_default(
            Kind::Text,
            "read",
            "One of read, write, replicate, sync, update, add, insert, remove, delete, list, conflicts and resolve.",
        ),
        KEY as Data: optional(Kind::Text, "The key of the entry, up to 1024 bytes."),
        DATA as Data: optional(
            Kind::Any,
            "The value, for write and resolve; a map of members, for update; an integer, for add; a list of elements, \
             for insert and remove.",
        ),
        COLLECTION as Selector: optional(
            Kind::Text,
            "The name of the collection. By default, it follows from the settings.",
        ),
        CONSISTENCY as Data: with_default(
            Kind::Text,
            "eventual",
            "One of strong, eventual, causal and bounded_staleness. A strong write needs a strong collection, and \
             creates one.",
        ),
        STALENESS_THRESHOLD_MS: with_default(
            Kind::Int,
            5000,
            "A bounded_staleness read has every write that is older than this, in milliseconds.",
        ),
        TOKEN as Data: optional(
            Kind::Text,
            "The `token` of an earlier node, whose writes a causal access waits for.",
        ),
        WAIT_FOR_REPLICAS: with_default(Kind::Int, 0, "The number of other replicas that a write waits for."),
        TIMEOUT_MS: with_default(
            Kind::Int,
            5000,
            "The longest wait for other replicas, up to 60000 milliseconds.",
        ),
        REPLICATION_FACTOR: optional(
            Kind::Int,
            "The number of replicas, from 1 to 64; 3 in a new collection. It raises that of a named one, and never \
             lowers it.",
        ),
        CONFLICT_RESOLUTION as Data: optional(
            Kind::Text,
            "Which concurrent value a read returns: last_write_wins (the default in a new collection), its synonym \
             latest_wins, local_wins or remote_wins. Local is the host that created the collection.",
        ),
        MERGE as Data: optional(
            Kind::Text,
            "How concurrent writes merge: last_write, counter, set, map, register or function. By default, add creates \
             a counter, insert and remove a set, and the others last_write.",
        ),
        FUNCTION as Code: optional(
            Kind::Text,
            "The expression that merges `values`, the list of concurrent values; for the merge type function.",
        ),
        COMPLIANCE_ZONES as Data: optional(
            Kind::List,
            "The zones that a host must all be in to store or read the entries, such as `gdpr`. Not for strong writes.",
        ),
        PREFERRED_LOCATIONS as Data: optional(
            Kind::List,
            "The hosts that get the replicas first, the best first.",
        ),
        EDGE_STRATEGY as Data: optional(
            Kind::Text,
            "The score that counts most when replicas are placed: balanced (the default), latency, geographic, load, \
             cost, or a strategy of the Kailash SDK for Python.",
        ),
        TARGET_EDGES as Data: optional(
            Kind::List,
            "Up to 256 hosts that get a replica of the key's whole collection; for replicate.",
        ),
        KEYS as Data: optional(
            Kind::List,
            "Up to 1000 keys to report on; for sync, which exchanges whole collections.",
        ),
        PREFIX as Data: optional(Kind::Text, "Only keys that start with this; for list and conflicts."),
        START_AFTER as Data: optional(Kind::Text, "The `next` of the previous page; for list and conflicts."),
        LIMIT: with_default(Kind::Int, 100, "The most keys of a page, up to 1000; for list and conflicts."),
        KEEP as Data: optional(Kind::Text, "The host or the id of the version that stays; for resolve."),
        RESOLUTION as Data: optional(
            Kind::Text,
            "`current` keeps what reads return, and `delete` deletes the entry; for resolve without `keep` and `data`.",
        ),
        CONFLICT_ID as Data: optional(
            Kind::Text,
            "The `id` of the conflict; for resolve, which is then refused if another version has arrived.",
        ),
    }
}

impl NodeType for EdgeData {
    fn spec() -> Spec {
        Spec::new(
            "EdgeData",
            "edge",
            "Reads and writes entries that are replicated between hosts, also offline.",
        )
        .ports(In)
        .open_inputs()
        .outputs(outputs())
        .effect(Effect::Effectful)
        .requires::<DataService>("data")
        .host_local()
        .reports_failures(crate::edge::FAILURE_REPORT)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().without_effect(&["enable_migration"]).rewrite(drop_public_zone)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let config = setup.config;
        // An action that the config omits may arrive over a connection.
        self.is_idempotent = ACTION.in_config(config)?.is_some_and(|action| action != DataAction::Add);
        if self.is_idempotent {
            setup.effect = Effect::Idempotent;
        }
        CONSISTENCY.in_config(config)?;
        CONFLICT_RESOLUTION.in_config(config)?;
        MERGE.in_config(config)?;
        EDGE_STRATEGY.in_config(config)?;
        RESOLUTION.in_config(config)?;
        if let Some(name) = config.get("collection").and_then(Value::as_str) {
            check_name(name).map_err(|error| error.at("collection"))?;
        }
        if let Some(source) = config.get("function").and_then(Value::as_str) {
            setup.expression("function", source)?;
        }
        Ok(())
    }

    fn always_emits(&self, output: &str) -> bool {
        output == "success"
    }

    fn code_inputs() -> &'static [&'static str] {
        &["function"]
    }

    fn reads_open_inputs() -> bool {
        false
    }

    fn fail_on_error(&self) -> Option<bool> {
        self.fail_on_error
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        matches!(constants.get(In::ACTION).and_then(Value::as_str), Some("read" | "list" | "conflicts"))
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let service = cx.services.require::<DataService>("data")?.clone();
        let ports = Self::spec().ports;
        let is_idempotent = self.is_idempotent;
        Ok(Body::future(move |inputs, cx| {
            let service = service.clone();
            let ports = ports.clone();
            async move {
                let inputs = OperationInputs::new(&ports, OutputForm::Own, &CODES, inputs)?;
                let action = ACTION.parse(&inputs.operation)?;
                let mut request = DataRequest::parse(service, inputs)?;
                request.is_warning_read = !cx.is_unread("warning");
                if action == DataAction::Add {
                    request.idempotency_key = count_once(is_idempotent, &cx)?;
                }
                let outputs = request.run(action).await?;
                Ok(to_port_outputs(&ports, outputs).into())
            }
        }))
    }
}

/// Returns the key of an `add` in a flow. In a run, rejects one that a resume would repeat, or that an earlier attempt
/// may have stored: a collection cannot keep a key for every run.
fn count_once(is_idempotent: bool, cx: &Context) -> Result<Option<IdempotencyKey>> {
    if is_idempotent {
        let message = "`add` cannot replace the configured action, because a resumed run would repeat it";
        return Err(invalid_input(
            "action",
            message,
            "remove `action` from the config, or set it to `add` there",
        ));
    }
    if let Some(start) = cx.flow_start() {
        // The number stands for one replica of the node and one of its links.
        let source = format!("{start} {}", cx.key().node);
        return Ok(Some(IdempotencyKey::new(&cx.idempotency_key()).with_source(&source)));
    }
    // The node's own errors allow a retry only if nothing was stored. A timeout can end an attempt at any point.
    if cx.attempt() > 1 && cx.deadline().is_some() {
        let message = "`add` is not repeated, because an attempt that timed out may have counted";
        let error = Error::new(ErrorKind::Conflict, "edge_data.in_doubt", message).with_retry(Retry::Never);
        return Err(error.with_hint("read the counter before you add again"));
    }
    Ok(None)
}

/// The SDK's zone `public` restricts nothing. Here it would be a zone that hosts must declare.
fn drop_public_zone(config: &mut SdkConfig<'_>) {
    let zones = config.get("compliance_zones").and_then(Value::as_list).unwrap_or_default();
    let others: Vec<_> = zones.iter().filter(|zone| zone.as_str() != Some("public")).cloned().collect();
    if others.len() < zones.len() && config.type_name().ends_with("Node") {
        config.set("compliance_zones", others);
    }
}

fn outputs() -> impl IntoIterator<Item = Output> {
    [
        Output::new(
            "success",
            Kind::Bool,
            "False if the key is missing, or the action was refused or is incomplete.",
        ),
        Output::new("key", Kind::Text, "The key."),
        Output::new("data", Kind::Any, "The value; for read."),
        Output::new("version", Kind::Int, "The version number of the entry in its collection."),
        Output::new("timestamp", Kind::Text, "The time of the write, in RFC 3339 format; for read."),
        Output::new("edge", Kind::Text, "The host whose replica answered the read or took the write."),
        Output::new("written_by", Kind::Text, "The host that wrote the value; for read."),
        Output::new("latency_ms", Kind::Number, "The measured duration of a read, in milliseconds."),
        Output::new("consistency", Kind::Text, "The consistency of the read or the write."),
        Output::new("collection", Kind::Text, "The collection that holds the entry."),
        Output::new(
            "token",
            Kind::Text,
            "The token with which a causal access on any host sees this one's writes.",
        ),
        Output::new(
            "conflict",
            Kind::Map,
            "The conflict of the entry, if it has one: key, id, collection, fields and versions (id, host, timestamp, \
             value, is_shown, is_deleted, is_clock_ahead); for read.",
        ),
        Output::new(
            "replication_status",
            Kind::Map,
            "The numbers of other replicas that have the write (completed), are fetching it (pending) or are \
             unreachable (failed).",
        ),
        Output::new("deleted", Kind::Bool, "Whether the key had an entry; for delete."),
        Output::new("source_edge", Kind::Text, "The host that sent the entries; for replicate."),
        Output::new(
            "replication_results",
            Kind::Map,
            "For each target, whether it has the entries; for replicate.",
        ),
        Output::new(
            "sync_results",
            Kind::Map,
            "For each key: status (synced, not_found, or failed with an error), winner_edge, winner_version, \
             synced_edges, has_conflict and collection; for sync.",
        ),
        Output::new(
            "failed_edges",
            Kind::Map,
            "The reason for each host that has failed; for replicate and sync.",
        ),
        Output::new(
            "entries",
            Kind::List,
            "The entries by key: key, data, version, timestamp, written_by, has_conflict and collection; for list.",
        ),
        Output::new("conflicts", Kind::List, "The conflicts by key, each like `conflict`; for conflicts."),
        Output::new("count", Kind::Int, "The number of entries or conflicts."),
        Output::new("next", Kind::Text, "The `start_after` of the next page, if there may be one."),
        Output::new(
            "warning",
            Kind::Text,
            "What the action has not achieved. Unless the workflow reads this, too few replicas for `wait_for_replicas` \
             are a failure, and so is a list or a deletion that leaves entries out.",
        ),
        Output::new("error", Kind::Text, "The reason for a failure."),
        Output::new("code", Kind::Text, "The error code of a failure; `sync.missing` for a missing key."),
        Output::new("hint", Kind::Text, "The way out of a failure, if one is known."),
    ]
}
