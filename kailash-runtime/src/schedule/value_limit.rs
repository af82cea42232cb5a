//! The limit on the memory of the values of one run.
//!
//! Each output adds its size to an estimate that only grows. A large list that was measured before adds nothing and is not
//! walked again. When the estimate passes the limit, the values that the run still holds are counted, each shared part once.
//! Only that count can fail the run, so values that were dropped or passed on do not.

use kailash_core::{
    DEFAULT_MAX_VALUE_BYTES, Error, ErrorKind, Result, Retry, Size, SizeCache, Value, memory_of,
    node::Outputs,
};

use super::{frame::Frame, state::Schedule};

/// The bytes that a run retains for each iteration and item until it ends.
pub(super) const FRAME_BYTES: u64 = 48;
/// Journals and responses write a shared part wherever it occurs. A value above this size may be at most
/// [`MAX_REPETITION`] times its memory.
pub(crate) const REPETITION_CHECK_BYTES: u64 = 64 << 20;
pub(crate) const MAX_REPETITION: u64 = 64;

/// Tracks the memory of the values of one run.
pub(super) struct ValueMeter {
    limit: u64,
    /// An upper bound on the memory that the run holds.
    estimate: u64,
    /// The estimate that triggers an exact count. Near the limit it is raised above the limit, so that counts stay
    /// rare.
    count_at: u64,
    cache: SizeCache,
    /// The address and length of the last text or buffer that was an output by itself.
    last_buffer: (usize, usize),
}

impl ValueMeter {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, estimate: 0, count_at: limit, cache: SizeCache::default(), last_buffer: (0, 0) }
    }

    /// Adds memory that the scheduler allocated.
    #[inline]
    pub(super) fn grow(&mut self, bytes: u64) {
        self.estimate = self.estimate.saturating_add(bytes);
    }

    #[inline]
    fn add(&mut self, value: &Value) -> Result<()> {
        let buffer = match value {
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => {
                self.grow(size_of::<Value>() as u64);
                return Ok(());
            }
            Value::Str(text) => Some(text.as_bytes()),
            Value::Bytes(bytes) => Some(&bytes[..]),
            _ => None,
        };
        if let Some(buffer) = buffer.filter(|buffer| buffer.len() > 1024) {
            let identity = (buffer.as_ptr().addr(), buffer.len());
            if std::mem::replace(&mut self.last_buffer, identity) == identity {
                return Ok(());
            }
        }
        self.measure(value)
    }

    fn measure(&mut self, value: &Value) -> Result<()> {
        let (size, new) = self.cache.measure(value, self.limit);
        self.grow(new);
        if size.depth > Size::MAX_DEPTH {
            let message = format!("the output is nested more than {} levels deep", Size::MAX_DEPTH);
            return Err(Error::new(ErrorKind::Limit, "value.depth", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("flatten the value"));
        }
        if size.bytes > self.limit {
            return Err(Size::exceeded("the output", self.limit));
        }
        // A value without new bytes has passed this check before.
        if new > 0 && size.bytes > REPETITION_CHECK_BYTES {
            return self.check_repetition(value, size);
        }
        Ok(())
    }

    #[cold]
    fn check_repetition(&mut self, value: &Value, size: Size) -> Result<()> {
        let needed = size.bytes / MAX_REPETITION;
        let memory = memory_of([value], needed);
        if memory >= needed {
            return Ok(());
        }
        let message = format!(
            "the output repeats {memory} bytes of data so often that it would take {} bytes to write",
            size.bytes
        );
        Err(Error::new(ErrorKind::Limit, "value.repeated", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("look for a node that puts the same list or text into its output many times"))
    }
}

impl Default for ValueMeter {
    fn default() -> Self {
        Self::new(DEFAULT_MAX_VALUE_BYTES)
    }
}

impl Schedule {
    /// Limits the memory of the values of the run to `bytes`.
    pub(crate) fn limit_values(&mut self, bytes: u64) {
        self.meter = ValueMeter::new(bytes);
    }

    /// Counts `outputs` before they are journaled or stored.
    ///
    /// # Errors
    /// Kind `Limit`, code `value.memory`, `value.repeated` or `value.depth`.
    #[inline]
    pub(crate) fn count_outputs(&mut self, outputs: &Outputs) -> Result<()> {
        for value in values(outputs) {
            if let Err(error) = self.meter.add(value) {
                return Err(self.reject(outputs, error));
            }
        }
        if self.meter.estimate <= self.meter.count_at { Ok(()) } else { self.recount(outputs) }
    }

    #[cold]
    fn recount(&mut self, outputs: &Outputs) -> Result<()> {
        let frames = self.frames.iter().flatten().map(|frame| &**frame).chain(self.timed.paused.values());
        let held = frames.flat_map(Frame::values).chain(self.each.values().flat_map(|each| each.values()));
        let limit = self.meter.limit;
        let bytes = memory_of(held.chain(values(outputs)), limit) + FRAME_BYTES * self.frames.len() as u64;
        self.meter.estimate = bytes;
        self.meter.last_buffer = (0, 0);
        if bytes > limit {
            return Err(self.reject(outputs, Size::exceeded("with this output, the values", limit)));
        }
        self.meter.count_at = limit.max(bytes.saturating_add(limit / 8));
        Ok(())
    }

    /// Makes sure that the same outputs are checked again if another node returns them.
    #[cold]
    fn reject(&mut self, outputs: &Outputs, error: Error) -> Error {
        values(outputs).for_each(|value| self.meter.cache.forget(value));
        self.meter.last_buffer = (0, 0);
        self.meter.count_at = self.meter.limit;
        error
    }
}

impl Frame {
    fn values(&self) -> impl Iterator<Item = &Value> {
        self.slots.iter().chain(&self.outer).chain(&self.previous).flatten()
    }
}

#[inline]
fn values(outputs: &Outputs) -> impl Iterator<Item = &Value> {
    (0..outputs.len()).filter_map(|index| outputs.get(index))
}
