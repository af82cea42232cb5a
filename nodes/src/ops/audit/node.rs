//! The `AuditLog` node: appends records to a tamper-evident file.

use std::path::PathBuf;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec},
    ports,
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
    #[schemars(transform = Role::Data)]
    redact: Vec<String>,
}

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

ports! {
    inputs In {
        FILE_PATH as ReadFile: with_default(
            Kind::Text,
            "audit.jsonl",
            "The log file. Its folder must exist.",
        ),
        OPERATION as Data: with_default(
            Kind::Text,
            "append",
            "The operation: append, or verify to check the hash chain of the whole file.",
        ),
        ACTION as Data: optional(Kind::Text, "The action that was performed. Required for append."),
        ACTOR as Data: optional(Kind::Text, "The user or service that performed the action."),
        RESOURCE as Data: optional(Kind::Text, "The resource that the action affected."),
        OUTCOME as Data: with_default(Kind::Text, "success", "The outcome of the action."),
        DETAILS as Data: optional(Kind::Any, "Additional details."),
        EXPECTED_HASH as Data: optional(
            Kind::Text,
            "For verify: a `hash` from an earlier append. A log without that line was truncated or rewritten.",
        ),
    }
    outputs Out {
        SEQ: new(
            Kind::Int,
            "The sequence number of the record, from 1. For verify, that of the last record.",
        ),
        HASH: new(
            Kind::Text,
            "The hash of the line, which the line also contains. Store it elsewhere to prove the content of the log.",
        ),
        REPEATED: new(Kind::Bool, "For append: whether the record of this unit already existed."),
        VALID: new(Kind::Bool, "For verify: whether the hash chain is valid. If not, the node fails unless the workflow reads this or `problem`."),
        PROBLEM: new(Kind::Text, "For verify: the reason why the chain is invalid, if it is."),
        SUCCESS: new(Kind::Bool, "Always true."),
    }
}

/// The outputs that report a broken chain.
const REPORTS: &[&str] = &["valid", "problem"];

impl NodeType for AuditLog {
    fn spec() -> Spec {
        let spec = Spec::new("AuditLog", "operations", "Appends a record to a tamper-evident audit log.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .reports_in(REPORTS)
            .effect(Effect::Effectful);
        Spec { honours_key: true, ..spec }
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::audit_log)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        // The role of the file is that for `verify`, which a run may choose unless the config rules it out.
        let text = |name| setup.config.get(name).and_then(Value::as_str).map(str::to_owned);
        let appends = match text("operation") {
            Some(operation) => operation == "append",
            None => setup.config.contains_key("action"),
        };
        if appends && let Some(file) = text("file_path") {
            setup.check_access("file_path", Role::WriteFile, &file);
        }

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
                let outputs = cx.blocking(move || request.run(&logs)).await?;
                if let Some(problem) = outputs.get(Out::PROBLEM).and_then(Value::as_str)
                    && REPORTS.iter().all(|report| cx.is_unread(report))
                {
                    return Err(Error::invalid("audit.broken", problem));
                }
                Ok(Outcome::Done(outputs))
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
        let path = files.readable(&inputs.text(In::FILE_PATH)?)?;
        let operation = AuditOperation::parse(&inputs.text(In::OPERATION)?)?;
        let is_present = |value: &Value| !value.is_null();
        if operation == AuditOperation::Verify {
            let expected = inputs.take(In::EXPECTED_HASH).filter(is_present);
            return Ok(Self::Verify(path, expected.and_then(|hash| hash.as_str().map(Text::from))));
        }
        files.policy.check_write(&path)?;
        let unit = cx.unit();
        let key = Text::from(cx.idempotency_key());
        let action = inputs.take(In::ACTION).filter(is_present);
        let action = action.ok_or_else(|| Error::missing("audit.action", "a record needs `action`"))?;
        let mut record = Map::with_capacity(10);
        record.insert("at", cx.clock().now().to_string());
        record.insert("action", action);
        for (name, index) in [("actor", In::ACTOR), ("resource", In::RESOURCE), ("outcome", In::OUTCOME)] {
            if let Some(value) = inputs.take(index).filter(is_present) {
                record.insert(name, value);
            }
        }
        if let Some(details) = inputs.take(In::DETAILS).filter(is_present) {
            record.insert("details", redact(details, names));
        }
        record.insert("run", unit.run.to_string());
        record.insert("unit", unit.to_string());
        record.insert("key", key.clone());
        Ok(Self::Append(path, record, key))
    }

    fn run(self, logs: &AuditLogs) -> Result<Outputs> {
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::SUCCESS, true);
        match self {
            Self::Append(path, record, key) => {
                let appended = logs.append(&path, &record, &key)?;
                outputs.set(Out::SEQ, appended.tip.seq);
                outputs.set(Out::HASH, appended.tip.hash);
                outputs.set(Out::REPEATED, appended.repeated);
            }
            Self::Verify(path, expected) => match logs.verify(&path, expected.as_ref()) {
                Ok(VerifyResult { tip, has_expected }) => {
                    if !has_expected {
                        outputs.set(Out::PROBLEM, format!("none of {} lines has the expected hash", tip.seq));
                    }
                    outputs.set(Out::VALID, has_expected);
                    outputs.set(Out::SEQ, tip.seq);
                    outputs.set(Out::HASH, tip.hash);
                }
                Err(error) if error.code() == "audit.broken" => {
                    outputs.set(Out::VALID, false);
                    outputs.set(Out::PROBLEM, error.message());
                }
                Err(error) => return Err(error),
            },
        }
        Ok(outputs)
    }
}
