//! The `AuditLog` node: appends records to a tamper-evident file.

use std::path::PathBuf;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Setup, Spec,
        TextSyntax,
    },
};
use kailash_nodes_kit::{operation, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{AuditLogs, file::VerifyResult, redact::redact};

/// Appends an audit record to a file as one line of JSON, and completes once it is on disk.
///
/// Each line contains the previous hash and its own (BLAKE3), so the operation `verify` can detect changes. To detect
/// truncated or rewritten final lines, store the `hash` of one of them elsewhere and pass it as `expected_hash`. A node
/// that runs again after a crash does not write its record twice: the last 10,000 records are deduplicated by key. Only
/// one process can write to a file at a time.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AuditLog {
    /// The fields of `details` whose values are redacted. Names match at any depth and ignore case.
    redact: Vec<String>,
}

const FILE_PATH: usize = 0;
const OPERATION: usize = 1;
const ACTION: usize = 2;
const ACTOR: usize = 3;
const RESOURCE: usize = 4;
const OUTCOME: usize = 5;
const DETAILS: usize = 6;
const EXPECTED: usize = 7;

#[derive(Clone, Copy, PartialEq, Eq)]
enum AuditOperation {
    Append,
    Verify,
}

impl AuditOperation {
    fn parse(name: &str) -> Result<Self> {
        match name {
            "append" | "log" => Ok(Self::Append),
            "verify" => Ok(Self::Verify),
            other => Err(Error::invalid("audit.operation", format!("unknown operation `{other}`"))
                .with_hint("append or verify")),
        }
    }
}

impl NodeType for AuditLog {
    fn spec() -> Spec {
        let spec = Spec::new(
            "AuditLog",
            "operations",
            "Appends a record to a tamper-evident audit log.",
        )
        .inputs([
            Input::with_default(
                "file_path",
                Kind::Text,
                "audit.jsonl",
                "The log file. Its folder must exist.",
            ),
            Input::with_default(
                "operation",
                Kind::Text,
                "append",
                "The operation: append, or verify to check the hash chain of the whole file.",
            ),
            Input::optional("action", Kind::Text, "The action that was performed. Required for append."),
            Input::optional("actor", Kind::Text, "The user or service that performed the action."),
            Input::optional("resource", Kind::Text, "The resource that the action affected."),
            Input::with_default("outcome", Kind::Text, "success", "The outcome of the action."),
            Input::optional("details", Kind::Any, "Additional details."),
            Input::optional(
                "expected_hash",
                Kind::Text,
                "For verify: a `hash` from an earlier append. A log without that line was truncated or rewritten.",
            ),
        ])
        .outputs([
            Output::new("seq", Kind::Int, "The sequence number of the record, from 1. For verify, that of the last record."),
            Output::new(
                "hash",
                Kind::Text,
                "The hash of the line, which the line also contains. Store it elsewhere to prove the content of the log.",
            ),
            Output::new(
                "repeated",
                Kind::Bool,
                "For append: whether the record of this unit already existed.",
            ),
            Output::new("valid", Kind::Bool, "For verify: whether the hash chain is valid."),
            Output::new(
                "problem",
                Kind::Text,
                "For verify: the reason why the chain is invalid, if it is.",
            ),
            Output::new("success", Kind::Bool, "Always true."),
        ])
        .effect(Effect::Effectful);
        Spec { honours_key: true, ..spec }
    }

    fn syntax(parameter: &str) -> TextSyntax {
        match parameter {
            "resource" => TextSyntax::Plain,
            _ => TextSyntax::of_name(parameter),
        }
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::audit_log)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        operation::validate_configured(setup, AuditOperation::parse)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let logs = cx.services.get::<AuditLogs>().cloned().unwrap_or_default();
        let files = FileAccess::of(cx);
        let names = self.redact.clone();
        Ok(Body::future(move |inputs: Inputs, cx: Context| {
            let request = AuditRequest::new(inputs, &files, &names, &cx);
            let logs = logs.clone();
            async move {
                let request = request?;
                cx.blocking(move || request.run(&logs)).await.map(Outcome::Done)
            }
        }))
    }
}

/// The operation requested by one execution of the node.
enum AuditRequest {
    Append(PathBuf, Map, Text),
    Verify(PathBuf, Option<Text>),
}

impl AuditRequest {
    fn new(mut inputs: Inputs, files: &FileAccess, names: &[String], cx: &Context) -> Result<Self> {
        let path = files.readable(&inputs.text(FILE_PATH)?)?;
        let operation = AuditOperation::parse(&inputs.text(OPERATION)?)?;
        let is_present = |value: &Value| !value.is_null();
        if operation == AuditOperation::Verify {
            let expected = inputs.take(EXPECTED).filter(is_present);
            return Ok(Self::Verify(path, expected.and_then(|hash| hash.as_str().map(Text::from))));
        }
        files.policy.check_write(&path)?;
        let unit = cx.unit();
        let key = Text::from(cx.idempotency_key());
        let action = inputs.take(ACTION).filter(is_present);
        let action = action.ok_or_else(|| Error::missing("audit.action", "a record needs `action`"))?;
        let mut record = Map::with_capacity(10);
        record.insert("at", cx.clock().now().to_string());
        record.insert("action", action);
        for (name, index) in [("actor", ACTOR), ("resource", RESOURCE), ("outcome", OUTCOME)] {
            if let Some(value) = inputs.take(index).filter(is_present) {
                record.insert(name, value);
            }
        }
        if let Some(details) = inputs.take(DETAILS).filter(is_present) {
            record.insert("details", redact(details, names));
        }
        record.insert("run", unit.run.to_string());
        record.insert("unit", unit.to_string());
        record.insert("key", key.clone());
        Ok(Self::Append(path, record, key))
    }

    fn run(self, logs: &AuditLogs) -> Result<Outputs> {
        let mut outputs = Outputs::none(6);
        outputs.set(5, true);
        match self {
            Self::Append(path, record, key) => {
                let appended = logs.append(&path, &record, &key)?;
                outputs.set(0, appended.tip.seq);
                outputs.set(1, appended.tip.hash);
                outputs.set(2, appended.repeated);
            }
            Self::Verify(path, expected) => match logs.verify(&path, expected.as_ref()) {
                Ok(VerifyResult { tip, has_expected }) => {
                    if !has_expected {
                        outputs.set(4, format!("none of {} lines has the expected hash", tip.seq));
                    }
                    outputs.set(3, has_expected);
                    outputs.set(0, tip.seq);
                    outputs.set(1, tip.hash);
                }
                Err(error) if error.code() == "audit.broken" => {
                    outputs.set(3, false);
                    outputs.set(4, error.message());
                }
                Err(error) => return Err(error),
            },
        }
        Ok(outputs)
    }
}
