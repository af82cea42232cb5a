//! Stores a large model as a snapshot and the readings since, so that a checkpoint for each item writes little.

use kailash_core::{Error, FormatVersion, Result, Value};
use serde::{Serialize, de::DeserializeOwned};

use crate::keyed::Micros;

const FORMAT: FormatVersion = FormatVersion::new(1, 1);
/// Each checkpoint writes all readings since the snapshot, so a longer log would cost more than it saves.
const MAX_READINGS: usize = 48;

pub(super) struct LoggedModel<M> {
    pub(super) model: Box<M>,
    /// The readings since the last snapshot; `None` if the next checkpoint needs a snapshot.
    readings: Option<Vec<(Micros, f64)>>,
}

impl<M: Serialize + DeserializeOwned> LoggedModel<M> {
    pub(super) fn new(model: M) -> Self {
        Self { model: Box::new(model), readings: None }
    }

    /// Records that the model has got a reading.
    pub(super) fn log(&mut self, at: Micros, value: f64) {
        match &mut self.readings {
            Some(readings) if readings.len() < MAX_READINGS => readings.push((at, value)),
            _ => self.request_snapshot(),
        }
    }

    /// Records any other change of the model.
    pub(super) fn request_snapshot(&mut self) {
        self.readings = None;
    }

    pub(super) fn take_snapshot(&mut self) -> Result<Option<Value>> {
        if self.readings.is_some() {
            return Ok(None);
        }
        let snapshot = pack(&self.model)?;
        self.readings = Some(Vec::new());
        Ok(Some(snapshot))
    }

    pub(super) fn encode_log(&self) -> Result<Value> {
        pack(&self.readings)
    }

    /// Reads a `snapshot`, and passes each reading of its `log` to `replay`.
    pub(super) fn restore(
        snapshot: &Value,
        log: &Value,
        replay: impl Fn(&mut M, Micros, f64),
    ) -> Result<Self> {
        let mut model: Box<M> = unpack(snapshot)?;
        let readings: Vec<(Micros, f64)> = unpack(log)?;
        readings.iter().for_each(|(at, value)| replay(&mut model, *at, *value));
        Ok(Self { model, readings: Some(readings) })
    }
}

fn pack(state: &impl Serialize) -> Result<Value> {
    let failed = |error| Error::internal(format!("cannot encode the model of a series: {error}"));
    let mut bytes = rmp_serde::to_vec(&FORMAT).map_err(failed)?;
    rmp_serde::encode::write(&mut bytes, state).map_err(failed)?;
    Ok(Value::bytes(bytes))
}

fn unpack<T: DeserializeOwned>(stored: &Value) -> Result<T> {
    let failed = |error| Error::internal(format!("cannot decode the model of a series: {error}"));
    let mut bytes = stored.as_bytes().map_or(&[][..], |bytes| bytes);
    FORMAT.check(rmp_serde::from_read(&mut bytes).map_err(failed)?)?;
    rmp_serde::from_slice(bytes).map_err(failed)
}
