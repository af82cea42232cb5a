//! Turns what a server reports into readings, and remembers which variables have none.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Retry, Value, exec::Timestamp, node::Context};
use kailash_nodes_site::reading::{Measured, reading};
use opcua_types::{DataValue, NodeId, ReadValueId};

use crate::{
    session::ServerSession,
    values::{decode, timestamp},
    variable::{Namespaces, Variable},
};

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
    cx: Context,
}

impl ReadingLog {
    pub(crate) fn new(variables: Arc<[Variable]>, cx: Context) -> Self {
        Self { variables, faults: BTreeMap::new(), readings: Vec::new(), loss: None, cx }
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
    pub(crate) async fn read_all(&mut self, session: &ServerSession) -> Result<()> {
        let ids = self.resolve(self.indexes(), &session.namespaces().await?);
        let attributes: Vec<ReadValueId> = ids.iter().map(|(_, id)| id.into()).collect();
        for ((index, _), data) in ids.iter().zip(session.read(&attributes).await?) {
            self.record(*index, &data);
        }
        Ok(())
    }

    /// Ignores an `index` that no variable has.
    pub(crate) fn record(&mut self, index: usize, data: &DataValue) {
        let Some(Variable { name, id }) = self.variables.get(index) else { return };
        let mut times = [data.source_timestamp, data.server_timestamp].into_iter().flatten();
        let time = times.find_map(timestamp).unwrap_or_else(|| self.cx.clock().now());
        let status = data.status();
        if status.overflow() && self.loss.is_none() {
            let error = Error::new(
                ErrorKind::Limit,
                "opcua.dropped",
                format!("the server has dropped changes of `{name}`"),
            );
            self.loss = Some(
                error
                    .with_retry(Retry::Never)
                    .with_hint("raise `queue_size`, or the `capacity` of the node's link"),
            );
        }
        let value = data.value.as_ref().map_or(Some(Value::Null), decode);
        let Some(value) = value.filter(|_| !status.is_bad()) else {
            let problem = match status.is_bad() {
                true => format!("has the status {}", status.sub_code()),
                false => "is a structure, which cannot be read whole".to_owned(),
            };
            let error = Error::invalid("opcua.variable", format!("`{name}` ({id}) {problem}"));
            return self.record_fault(
                index,
                error.with_hint("`kailash probe opcua` lists the variables"),
                time,
            );
        };
        let measured = match value {
            Value::Null => Measured::Bad,
            value if status.is_good() => Measured::Good(value),
            value => Measured::Uncertain(value),
        };
        self.readings.push(reading(name, measured, &time.to_string().into()));
        self.faults.remove(&index);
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
