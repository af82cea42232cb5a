//! Executes the key-value operations of `EdgeStateMachine` on the host that owns the state.

use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    node::{Context, Inputs, Outputs, Ports},
    value,
};
use kailash_edge::coordination::{
    Coordinator, OwnerOutcome, StateRequest, StateResponse,
    state::{CommandResponse, Encoded, Entry, Expect},
};
use kailash_nodes_kit::operation;
use kailash_nodes_python::python::PythonPool;

use super::machine::In;
use super::{
    super::update::UpdateFunction,
    machine::validate_operation,
    outputs::{failure, success},
};
use crate::edge::outputs::{OperationOutputs, to_port_outputs};

/// The maximum number of compare-and-swap attempts while other writers change the value.
pub(super) const MAX_UPDATE_ATTEMPTS: usize = 20;

/// Executes the operations of one node in one run.
pub(super) struct StateOperations<'w> {
    pub(super) coordinator: &'w Coordinator,
    pub(super) pool: Option<&'w PythonPool>,
    pub(super) cx: &'w Context,
}

/// The owner's response, or the redirect outputs if the owner cannot be reached.
pub(super) type OwnerResult<T> = Result<std::result::Result<T, OperationOutputs>>;

macro_rules! served {
    ($result:expr) => {
        match $result? {
            Ok(served) => served,
            Err(redirect) => return Ok(redirect),
        }
    };
}

pub(super) use served;

impl StateOperations<'_> {
    /// Executes the operation that the inputs select.
    ///
    /// # Errors
    /// Fails on permanent errors, including corrupt storage.
    pub(super) async fn run(&self, ports: &Ports, mut inputs: Inputs) -> Result<Outputs> {
        let state_id = inputs.text(In::STATE_ID)?;
        let operation = inputs.text(In::OPERATION)?;
        validate_operation(&operation)?;
        let result = match &*operation {
            "get" => self.get(&state_id, operation::optional_text(&mut inputs, In::KEY)).await,
            "set" => {
                let key = required_text(&mut inputs, In::KEY, "key", "set")?;
                self.set(&state_id, key, inputs.take(In::VALUE).unwrap_or_default()).await
            }
            "update" => {
                let key = required_text(&mut inputs, In::KEY, "key", "update")?;
                let update = UpdateFunction::parse(&required_text(
                    &mut inputs,
                    In::UPDATE_FN,
                    "update_fn",
                    "update",
                )?)?;
                self.update(&state_id, key, &update).await
            }
            "delete" => self.delete(&state_id, required_text(&mut inputs, In::KEY, "key", "delete")?).await,
            "increment" => {
                let key = required_text(&mut inputs, In::KEY, "key", "increment")?;
                self.increment(&state_id, key, &inputs.take(In::INCREMENT).unwrap_or(Value::Int(1))).await
            }
            "append" => {
                let key = required_text(&mut inputs, In::KEY, "key", "append")?;
                self.append(&state_id, key, inputs.take(In::VALUE).unwrap_or_default()).await
            }
            "lock" => {
                let name = required_text(&mut inputs, In::LOCK_NAME, "lock_name", "lock")?;
                let timeout = millis(&mut inputs, In::TIMEOUT_MS)?;
                let lease = millis(&mut inputs, In::LEASE_DURATION_MS)?;
                self.lock(&state_id, name, timeout, lease).await
            }
            "unlock" => {
                self.unlock(&state_id, required_text(&mut inputs, In::LOCK_NAME, "lock_name", "unlock")?)
                    .await
            }
            _ => {
                self.transition(&state_id, &required_text(&mut inputs, In::SIGNAL, "signal", "transition")?)
                    .await
            }
        };
        match result {
            Ok(outputs) => Ok(to_port_outputs(ports, outputs)),
            // A temporary lack of consensus is reported in the outputs. All other errors fail the node.
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                Ok(to_port_outputs(ports, failure([("message", error.to_string().into())])))
            }
            Err(error) => Err(error),
        }
    }

    async fn send_to_owner(
        &self,
        state_id: &str,
        request: StateRequest,
    ) -> OwnerResult<(StateResponse, Value)> {
        Ok(match self.coordinator.call_owner(state_id, request).await? {
            OwnerOutcome::Served { by: served_by, told: response } => Ok((response, served_by.into())),
            OwnerOutcome::Elsewhere { owner, why: reason } => {
                let message = format!("`{owner}` owns the state and cannot be reached: {reason}");
                Err(failure([
                    ("redirect", true.into()),
                    ("primary_edge", owner.into()),
                    ("message", message.into()),
                ]))
            }
        })
    }

    pub(super) async fn read_entry(&self, state_id: &str, key: &Text) -> OwnerResult<(Option<Entry>, Value)> {
        Ok(match self.send_to_owner(state_id, StateRequest::Get(key.clone())).await? {
            Ok((StateResponse::Found(entry), served_by)) => Ok((entry, served_by)),
            Ok(_) => return Err(unexpected_response()),
            Err(redirect) => Err(redirect),
        })
    }

    pub(super) async fn write(
        &self,
        state_id: &str,
        request: StateRequest,
    ) -> OwnerResult<(CommandResponse, Value)> {
        Ok(match self.send_to_owner(state_id, request).await? {
            Ok((StateResponse::Changed(response), served_by)) => Ok((response, served_by)),
            Ok(_) => return Err(unexpected_response()),
            Err(redirect) => Err(redirect),
        })
    }

    async fn get(&self, state_id: &str, key: Option<Text>) -> Result<OperationOutputs> {
        let Some(key) = key else { return self.get_all(state_id).await };
        let (entry, served_by) = served!(self.read_entry(state_id, &key).await);
        let exists = entry.is_some().into();
        let metadata = entry.as_ref().map_or(Value::Null, metadata);
        let value = entry.map_or(Ok(Value::Null), |entry| entry.value.value())?;
        let outputs = [("key", key.into()), ("value", value), ("exists", exists), ("metadata", metadata)];
        Ok(success(outputs.into_iter().chain([("served_by", served_by)])))
    }

    async fn get_all(&self, state_id: &str) -> Result<OperationOutputs> {
        let (response, served_by) = served!(self.send_to_owner(state_id, StateRequest::All).await);
        let StateResponse::All(entries) = response else { return Err(unexpected_response()) };
        let values = entries.into_iter().map(|(key, entry)| Ok((key, entry.value.value()?)));
        let values: kailash_core::Map = values.collect::<Result<_>>()?;
        Ok(success([("state", values.into()), ("served_by", served_by)]))
    }

    async fn set(&self, state_id: &str, key: Text, value: Value) -> Result<OperationOutputs> {
        let (previous, _) = served!(self.read_entry(state_id, &key).await);
        let put = StateRequest::Put { key: key.clone(), value: Encoded::of(&value)?, expect: Expect::Any };
        let (response, served_by) = served!(self.write(state_id, put).await);
        let CommandResponse::Written { version, .. } = response else { return Err(unexpected_response()) };
        let old = previous.map_or(Ok(Value::Null), |entry| entry.value.value())?;
        Ok(success([
            ("key", key.into()),
            ("value", value.clone()),
            ("old_value", old),
            ("new_value", value),
            ("version", version.into()),
            ("served_by", served_by),
        ]))
    }

    async fn update(&self, state_id: &str, key: Text, update: &UpdateFunction) -> Result<OperationOutputs> {
        for _ in 0..MAX_UPDATE_ATTEMPTS {
            let (previous, _) = served!(self.read_entry(state_id, &key).await);
            let expect = previous.as_ref().map_or(Expect::Absent, |entry| Expect::Version(entry.version));
            let old = previous.map_or(Ok(Value::Null), |entry| entry.value.value())?;
            let new = update.apply(old.clone(), self.pool, self.cx).await?;
            let put = StateRequest::Put { key: key.clone(), value: Encoded::of(&new)?, expect };
            let result = self.write(state_id, put).await;
            if result.as_ref().is_err_and(|error| error.code() == "map.version") {
                // A concurrent write won. Retry, so that the function sees the new value.
                continue;
            }
            let (response, served_by) = served!(result);
            let CommandResponse::Written { version, .. } = response else {
                return Err(unexpected_response());
            };
            let outputs =
                [("key", key.into()), ("old_value", old), ("new_value", new), ("version", version.into())];
            return Ok(success(outputs.into_iter().chain([("served_by", served_by)])));
        }
        Err(Error::new(
            ErrorKind::Conflict,
            "state.contended",
            format!("too many concurrent changes to `{key}`"),
        ))
    }

    async fn delete(&self, state_id: &str, key: Text) -> Result<OperationOutputs> {
        let (response, served_by) = served!(self.write(state_id, StateRequest::Delete(key.clone())).await);
        let CommandResponse::Deleted { existed } = response else { return Err(unexpected_response()) };
        Ok(success([("key", key.into()), ("deleted", existed.into()), ("served_by", served_by)]))
    }

    async fn increment(&self, state_id: &str, key: Text, amount: &Value) -> Result<OperationOutputs> {
        let request = StateRequest::Increment { key: key.clone(), by: Encoded::of(amount)? };
        let (response, served_by) = served!(self.write(state_id, request).await);
        let CommandResponse::Written { version, old: Some(old), new: Some(new), .. } = response else {
            return Err(unexpected_response());
        };
        Ok(success([
            ("key", key.into()),
            ("old_value", old.value()?),
            ("new_value", new.value()?),
            ("version", version.into()),
            ("served_by", served_by),
        ]))
    }

    async fn append(&self, state_id: &str, key: Text, value: Value) -> Result<OperationOutputs> {
        let request = StateRequest::Append { key: key.clone(), value: Encoded::of(&value)? };
        let (response, served_by) = served!(self.write(state_id, request).await);
        let CommandResponse::Written { version, length, .. } = response else {
            return Err(unexpected_response());
        };
        Ok(success([
            ("key", key.into()),
            ("list_size", length.into()),
            ("appended_value", value),
            ("version", version.into()),
            ("served_by", served_by),
        ]))
    }
}

fn metadata(entry: &Entry) -> Value {
    value!({"version": (entry.version), "created_index": (entry.created), "modified_index": (entry.modified)})
}

fn required_text(inputs: &mut Inputs, index: usize, name: &str, operation: &str) -> Result<Text> {
    operation::optional_text(inputs, index)
        .ok_or_else(|| operation::missing_input("state.input", operation, name))
}

fn millis(inputs: &mut Inputs, index: usize) -> Result<u64> {
    let millis = inputs.take(index).and_then(|value| value.as_u64()).filter(|millis| *millis <= 86_400_000);
    millis
        .ok_or_else(|| Error::invalid("state.time", "a duration must be between 0 and 86400000 milliseconds"))
}

pub(super) fn unexpected_response() -> Error {
    Error::internal("unexpected response from the cluster")
}
