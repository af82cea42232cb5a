//! The inputs that all actions share, and the choice between failing the node and reporting a failure.

use std::{fmt::Display, ops::RangeInclusive, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value};
use kailash_edge::{
    data::{AccessOptions, DataConsistency, DataService},
    sync::{Change, IdempotencyKey, Write},
};

use super::{
    choices::{CONSISTENCY, DataAction},
    failure, invalid_input,
    settings::StatedSettings,
    tokens::CausalTokens,
};
use crate::edge::{operation_inputs::OperationInputs, outputs::OperationOutputs};

/// The longest time that the service waits for other hosts.
const MAX_TIMEOUT_MS: u64 = 60_000;

/// The codes of a write that was not stored for lack of disk or memory.
const FULL_CODES: [&str; 2] = ["log.full", "sync.full"];

/// One execution of a node.
pub(super) struct DataRequest {
    pub(super) service: DataService,
    pub(super) inputs: OperationInputs,
    /// The named collection. Without one, the request uses the default collections.
    pub(super) collection: Option<Text>,
    pub(super) settings: StatedSettings,
    /// The options without a token; see [`Self::options_for`].
    pub(super) options: AccessOptions,
    pub(super) tokens: CausalTokens,
    pub(super) idempotency_key: Option<IdempotencyKey>,
    /// Whether the workflow reads the output `warning`, and thus learns of an action that is incomplete.
    pub(super) is_warning_read: bool,
}

impl DataRequest {
    pub(super) fn parse(service: DataService, inputs: OperationInputs) -> Result<Self> {
        let collection = inputs.text("collection").map(Text::from);
        let mut options = AccessOptions::new(CONSISTENCY.in_inputs(&inputs)?.unwrap_or_default());
        options.max_staleness = Duration::from_millis(inputs.integer("staleness_threshold_ms")?);
        options.timeout = Duration::from_millis(bounded(&inputs, "timeout_ms", 1..=MAX_TIMEOUT_MS)?);
        options.wait_for_replicas = inputs.integer("wait_for_replicas")?;
        let tokens = CausalTokens::parse(inputs.text("token").unwrap_or_default(), collection.as_ref())?;
        let settings = StatedSettings::parse(&inputs)?;
        Ok(Self {
            service,
            settings,
            inputs,
            collection,
            options,
            tokens,
            idempotency_key: None,
            is_warning_read: false,
        })
    }

    /// Runs `action`. A refusal that depends on the cluster or its data is reported in the outputs.
    pub(super) async fn run(&self, action: DataAction) -> Result<OperationOutputs> {
        let result = match action {
            DataAction::Read => self.read().await,
            DataAction::List => self.list().await,
            DataAction::Conflicts => self.conflicts().await,
            DataAction::Replicate => self.replicate().await,
            DataAction::Sync => self.sync().await,
            DataAction::Delete => self.delete().await,
            DataAction::Write => self.write(Change::Put(self.data()?.clone())).await,
            DataAction::Update => self.write(self.update()?).await,
            DataAction::Add => self.write(self.addition()?).await,
            DataAction::Insert => self.write(Change::Insert(self.elements()?)).await,
            DataAction::Remove => self.write(Change::Remove(self.elements()?)).await,
            DataAction::Resolve => self.write(self.resolution()?).await,
        };
        let mut outputs = vec![("success", true.into())];
        outputs.extend(self.inputs.get("key").map(|key| ("key", key.clone())));
        match result {
            Ok(rest) => outputs.extend(rest),
            // A flow then retries the item, which slows its producers down and drops nothing.
            Err(error) if FULL_CODES.contains(&error.code()) => return Err(error),
            Err(error) if is_refusal(&error) => outputs.extend(failure(&error)),
            Err(error) if action == DataAction::Add => return Err(error.with_retry(Retry::Never)),
            Err(error) => return Err(error),
        }
        Ok(outputs)
    }

    /// Returns the report of a failure for the `omissions` of an action, unless the workflow reads them as warnings.
    pub(super) fn incomplete(&self, omissions: &[String]) -> OperationOutputs {
        if omissions.is_empty() || self.is_warning_read {
            return Vec::new();
        }
        let error = Error::new(ErrorKind::Conflict, "edge_data.incomplete", omissions.join("; "))
            .with_retry(Retry::Never)
            .with_hint("the rest of the action has taken effect; read the output `warning` to accept that");
        failure(&error)
    }

    pub(super) fn key(&self) -> Result<&str> {
        let key = self.inputs.required_text("key", "set it to the key of the entry")?;
        check_key("key", key).map(|()| key)
    }

    pub(super) fn data(&self) -> Result<&Value> {
        self.inputs.get("data").ok_or_else(|| self.inputs.missing_input("data", "set it, or connect it"))
    }

    pub(super) fn is_strong(&self) -> bool {
        self.options.consistency == DataConsistency::Strong
    }

    /// Returns the options of an access to `collection`.
    pub(super) fn options_for(&self, collection: &str, consistency: DataConsistency) -> AccessOptions {
        let mut options = self.options.clone();
        options.consistency = consistency;
        options.token = self.tokens.get(collection).cloned().unwrap_or_default();
        options
    }

    pub(super) fn token_output(&self, tokens: &CausalTokens) -> (&'static str, Value) {
        ("token", tokens.format(self.collection.as_ref()).into())
    }
}

fn is_refusal(error: &Error) -> bool {
    use ErrorKind::{Conflict, Denied, Limit, Missing, Timeout, Unavailable};
    matches!(error.kind(), Conflict | Denied | Limit | Missing | Timeout | Unavailable)
}

pub(super) fn check_key(input: &str, key: &str) -> Result<()> {
    Write::new(key, Change::Delete).check_key().map_err(|error| error.at(input))
}

/// Returns an integer input that must lie in `range`.
pub(super) fn bounded<T>(inputs: &OperationInputs, name: &str, range: RangeInclusive<T>) -> Result<T>
where
    T: TryFrom<u64> + PartialOrd + Display,
{
    inputs.integer(name).ok().filter(|number| range.contains(number)).ok_or_else(|| {
        let shown = inputs.get(name).and_then(|value| value.to_json().ok()).unwrap_or_else(|| "null".into());
        let hint = format!("use an integer from {} to {}", range.start(), range.end());
        invalid_input(name, format!("`{name}` cannot be {shown}"), hint)
    })
}

/// Returns the names in a list input that may have `max` of them.
pub(super) fn names(inputs: &OperationInputs, name: &str, max: usize) -> Result<Vec<Text>> {
    let names = inputs.names(name)?;
    if names.len() > max {
        let message = format!("`{name}` has {} items", names.len());
        return Err(invalid_input(name, message, format!("pass at most {max} (a fixed limit)")));
    }
    Ok(names.into_iter().map(Text::from).collect())
}
