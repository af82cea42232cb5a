//! Turns what a server reports into readings, and remembers which variables have none.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Retry, Value, exec::Timestamp, node::Context};
use kailash_nodes_site::reading::{Measured, reading};
use opcua_types::{DataValue, NodeId, ReadValueId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    lease::SessionLease,
    values::timestamp,
    variable::{Namespaces, Variable},
    wire::Sample,
};

/// A clock that is further behind the last time of arrival has been set back.
const MAX_LEAD_MICROS: i64 = 1_000_000;

/// The clock that gives a reading its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReadingTime {
    /// When the value was measured or last changed, by the machine's clock.
    #[default]
    Source,
    /// When the server last knew the value to be valid, by its clock.
    Server,
    /// When the node has received the value, by the local clock.
    Arrival,
}

/// The readings since the last batch.
pub(crate) struct ReadingBatch {
    pub(crate) readings: Vec<Value>,
    /// Why changes were lost, and why the first variable that cannot be read is bad.
    pub(crate) failures: Vec<Error>,
}

/// A variable that cannot be read has one bad reading, and then none until it is back.
pub(crate) struct ReadingLog {
    variables: Arc<[Variable]>,
    faults: BTreeMap<usize, Error>,
    readings: Vec<Value>,
    loss: Option<Error>,
    time: ReadingTime,
    last_arrival: Timestamp,
    cx: Context,
}

impl ReadingLog {
    pub(crate) fn new(variables: Arc<[Variable]>, time: ReadingTime, cx: Context) -> Self {
        let last_arrival = Timestamp::from_unix_micros(0);
        Self { variables, faults: BTreeMap::new(), readings: Vec::new(), loss: None, time, last_arrival, cx }
    }

    pub(crate) fn indexes(&self) -> Range<usize> {
        0..self.variables.len()
    }

    pub(crate) fn fault_count(&self) -> usize {
        self.faults.len()
    }

    /// Returns the node ids of the variables at `indexes`. Those of an unknown namespace are bad instead.
    pub(crate) fn resolve(
        &mut self,
        indexes: impl Iterator<Item = usize>,
        namespaces: &Namespaces,
    ) -> Vec<(usize, NodeId)> {
        let mut ids = Vec::new();
        for index in indexes {
            match namespaces.resolve(&self.variables[index].id) {
                Ok(id) => ids.push((index, id)),
                Err(error) => self.record_fault(index, error, self.cx.clock().now()),
            }
        }
        ids
    }

    /// Reads each variable once.
    pub(crate) async fn read_all(&mut self, lease: &mut SessionLease) -> Result<()> {
        let ids = self.resolve(self.indexes(), &lease.namespaces);
        let attributes: Vec<ReadValueId> = ids.iter().map(|(_, id)| id.into()).collect();
        for ((index, _), sample) in ids.iter().zip(lease.read(&attributes).await?) {
            self.record(*index, &sample, lease).await?;
        }
        Ok(())
    }

    /// Ignores an `index` that no variable has. The `lease` is asked for the definitions of structures.
    pub(crate) async fn record(
        &mut self,
        index: usize,
        sample: &Sample,
        lease: &mut SessionLease,
    ) -> Result<()> {
        let variables = Arc::clone(&self.variables);
        let Some(Variable { name, id }) = variables.get(index) else { return Ok(()) };
        let time = self.time_of(&sample.data);
        let status = sample.data.status();
        if status.overflow() {
            let hint = "raise `queue_size`, or the `capacity` of the node's link";
            self.record_loss(format!("the server has dropped changes of `{name}`"), hint);
        }
        if status.structure_changed() {
            lease.forget_types();
        }

        let value = match (&sample.flaw, &sample.data.value) {
            (Some(flaw), _) => Err(flaw.clone()),
            _ if status.is_bad() => Err(format!("has the status {}", status.sub_code())),
            (None, None) => Ok(Value::Null),
            (None, Some(variant)) => lease.decode(id, variant).await?,
        };
        let measured = match value {
            Ok(Value::Null) => Measured::Bad,
            Ok(value) if status.is_good() => Measured::Good(value),
            Ok(value) => Measured::Uncertain(value),
            Err(problem) => {
                let error = Error::invalid("opcua.variable", format!("`{name}` ({id}) {problem}"));
                self.record_fault(index, error.with_hint("`kailash probe opcua` lists the variables"), time);
                return Ok(());
            }
        };
        self.readings.push(reading(name, measured, &time.to_string().into()));
        self.faults.remove(&index);
        Ok(())
    }

    /// Takes the next clock if the server leaves a time out.
    fn time_of(&mut self, data: &DataValue) -> Timestamp {
        let reported = match self.time {
            ReadingTime::Source => [data.source_timestamp, data.server_timestamp],
            ReadingTime::Server => [data.server_timestamp, None],
            ReadingTime::Arrival => [None, None],
        };
        if let Some(time) = reported.into_iter().flatten().find_map(timestamp) {
            return time;
        }

        // Changes that arrive together get different times, so that they do not replace each other in a database.
        let now = self.cx.clock().now();
        let last = self.last_arrival.unix_micros();
        let is_taken = (0..MAX_LEAD_MICROS).contains(&(last - now.unix_micros()));
        self.last_arrival = if is_taken { Timestamp::from_unix_micros(last + 1) } else { now };
        self.last_arrival
    }

    /// Notes that changes of any variable may be lost.
    pub(crate) fn record_gap(&mut self, reason: &str) {
        self.record_loss(format!("changes are lost, because {reason}"), "if that repeats, use `poll: true`");
    }

    fn record_loss(&mut self, message: String, hint: &'static str) {
        let error = || {
            Error::new(ErrorKind::Limit, "opcua.dropped", message).with_retry(Retry::Never).with_hint(hint)
        };
        self.loss.get_or_insert_with(error);
    }

    /// Makes a variable bad for which no subscription has room.
    pub(crate) fn record_lack_of_room(&mut self, index: usize) {
        let Variable { name, id } = &self.variables[index];
        let message =
            format!("`{name}` ({id}) is more than the server can monitor (BadTooManyMonitoredItems)");
        let error = Error::invalid("opcua.variable", message).with_hint("use `poll: true`");
        self.record_fault(index, error, self.cx.clock().now());
    }

    /// Makes all variables bad.
    pub(crate) fn record_outage(&mut self, cause: &Error) {
        let now = self.cx.clock().now();
        self.indexes().for_each(|index| self.record_fault(index, cause.clone(), now));
    }

    fn record_fault(&mut self, index: usize, cause: Error, time: Timestamp) {
        if self.faults.insert(index, cause).is_none() {
            self.readings.push(reading(&self.variables[index].name, Measured::Bad, &time.to_string().into()));
        }
    }

    pub(crate) fn take_batch(&mut self) -> ReadingBatch {
        let failures = self.loss.take().into_iter().chain(self.faults.values().next().cloned());
        ReadingBatch { failures: failures.collect(), readings: std::mem::take(&mut self.readings) }
    }
}
