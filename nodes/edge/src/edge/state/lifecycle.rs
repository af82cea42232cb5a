//! The `transition` operation, which updates the lifecycle stored in a state.

use kailash_core::{Error, ErrorKind, Result, Text, value};
use kailash_edge::{
    coordination::{
        StateRequest,
        state::{CommandResponse, Encoded, Expect},
    },
    lifecycle::{Lifecycle, Signal, State},
};

use super::{
    operations::{MAX_UPDATE_ATTEMPTS, StateOperations, served, unexpected_response},
    outputs::success,
};
use crate::edge::outputs::OperationOutputs;

/// The key of the entry that holds the lifecycle.
const LIFECYCLE_KEY: &str = "lifecycle";

impl StateOperations<'_> {
    /// Applies a signal to the lifecycle.
    pub(super) async fn transition(&self, state_id: &str, signal: &str) -> Result<OperationOutputs> {
        let signal =
            Signal::ALL.into_iter().find(|candidate| candidate.to_string() == *signal).ok_or_else(|| {
                Error::invalid("state.signal", format!("unknown signal `{signal}`"))
                    .at("signal")
                    .with_hint("one of: warm ready drain drained fail")
            })?;
        let key = Text::from(LIFECYCLE_KEY);
        for _ in 0..MAX_UPDATE_ATTEMPTS {
            let (previous, _) = served!(self.read_entry(state_id, &key).await);
            let expect = previous.as_ref().map_or(Expect::Absent, |entry| Expect::Version(entry.version));
            let old = match previous.map(|entry| entry.value.value()).transpose()? {
                None => State::default(),
                Some(value) => value.as_str().and_then(State::named).ok_or_else(|| {
                    Error::invalid("state.lifecycle", "the entry `lifecycle` is not a valid lifecycle state")
                })?,
            };
            let new = Lifecycle::at(old).signal(signal)?;
            let put =
                StateRequest::Put { key: key.clone(), value: Encoded::of(&value!(new.as_str()))?, expect };
            let result = self.write(state_id, put).await;
            if result.as_ref().is_err_and(|error| error.code() == "map.version") {
                continue;
            }
            let (response, served_by) = served!(result);
            let CommandResponse::Written { version, .. } = response else {
                return Err(unexpected_response());
            };
            return Ok(success([
                ("state", new.as_str().into()),
                ("old_value", old.as_str().into()),
                ("new_value", new.as_str().into()),
                ("version", version.into()),
                ("served_by", served_by),
            ]));
        }
        Err(Error::new(
            ErrorKind::Conflict,
            "state.contended",
            "too many concurrent changes to the lifecycle",
        ))
    }
}
