//! A bounded FIFO buffer for signals that no unit of the run waits for yet. Performs no I/O.

use std::{collections::VecDeque, io};

use kailash_core::{Error, ErrorKind, Result, Text, Value};
use serde::{Deserialize, Serialize};

use super::SignalKeys;

/// The limits on the number and the total size of a run's buffered signals.
const MAX_BUFFERED: SignalUsage = SignalUsage { count: 1024, bytes: 16 << 20 };

/// The number and the total size of buffered signals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignalUsage {
    count: u64,
    bytes: u64,
}

impl SignalUsage {
    /// Adds one signal of `bytes` bytes.
    fn plus(self, bytes: u64) -> Self {
        Self { count: self.count + 1, bytes: self.bytes.saturating_add(bytes) }
    }

    /// Adds one signal if it fits within the limits.
    ///
    /// # Errors
    /// Kind `Limit`, code `run.signals`.
    pub(crate) fn checked_add(self, name: &Text, value: &Value) -> Result<Self> {
        let total = self.plus(encoded_size(name, value));
        let hint =
            "a signal that a node waits for is always accepted; send a reference instead of a large value";
        let message = if total.count > MAX_BUFFERED.count {
            format!("the run already buffers {} signals that no node waits for", MAX_BUFFERED.count)
        } else if total.bytes > MAX_BUFFERED.bytes {
            let mib = MAX_BUFFERED.bytes >> 20;
            format!(
                "this signal would exceed the limit of {mib} MiB for buffered signals that no node waits for"
            )
        } else {
            return Ok(total);
        };
        Err(Error::new(ErrorKind::Limit, "run.signals", message).with_fixed_limit(hint))
    }
}

/// Signals that no unit waits for yet.
#[derive(Default)]
pub(crate) struct SignalBuffer {
    entries: VecDeque<(Text, Value)>,
    usage: SignalUsage,
    /// The keys of all signals of the run, including those that a unit has consumed.
    pub(crate) keys: SignalKeys,
}

impl SignalBuffer {
    /// Returns the number and the total size of the signals.
    pub(crate) fn usage(&self) -> SignalUsage {
        self.usage
    }

    /// Buffers a signal if it fits within the limits.
    ///
    /// # Errors
    /// Same as [`SignalUsage::checked_add`].
    pub(crate) fn try_push(&mut self, name: Text, value: Value) -> Result<()> {
        self.usage = self.usage.checked_add(&name, &value)?;
        self.entries.push_back((name, value));
        Ok(())
    }

    /// Buffers a signal regardless of the limits, because it was accepted earlier or a unit is about to consume it.
    pub(crate) fn force_push(&mut self, name: Text, value: Value) {
        self.usage = self.usage.plus(encoded_size(&name, &value));
        self.entries.push_back((name, value));
    }

    /// Removes and returns the oldest signal with this name.
    pub(crate) fn take(&mut self, name: &Text) -> Option<Value> {
        let index = self.entries.iter().position(|(buffered, _)| buffered == name)?;
        let (name, value) = self.entries.remove(index)?;
        self.usage.count -= 1;
        self.usage.bytes = self.usage.bytes.saturating_sub(encoded_size(&name, &value));
        Some(value)
    }
}

/// Returns the size of a signal in the journal's encoding.
fn encoded_size(name: &Text, value: &Value) -> u64 {
    let mut counter = ByteCounter(name.len() as u64);
    // A value that cannot be encoded exceeds every limit.
    rmp_serde::encode::write_named(&mut counter, value).map_or(u64::MAX, |()| counter.0)
}

/// A writer that only counts bytes.
struct ByteCounter(u64);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push_error(signals: &mut SignalBuffer, value: Value) -> (ErrorKind, String) {
        let error = signals.try_push("other".into(), value).unwrap_err();
        (error.kind(), error.code().to_owned())
    }

    #[test]
    fn signals_are_taken_by_name_in_arrival_order() {
        let mut signals = SignalBuffer::default();
        for n in 0..4_i64 {
            signals.try_push(if n % 2 == 0 { "even".into() } else { "odd".into() }, n.into()).unwrap();
        }
        assert_eq!(
            [signals.take(&"odd".into()), signals.take(&"odd".into())],
            [Some(1.into()), Some(3.into())]
        );
        assert_eq!(signals.take(&"odd".into()), None);
    }

    #[test]
    fn count_limit_rejects_signals_until_one_is_taken() {
        let mut signals = SignalBuffer::default();
        for n in 0..MAX_BUFFERED.count {
            signals.try_push("other".into(), n.into()).unwrap();
        }
        assert_eq!(push_error(&mut signals, Value::Null), (ErrorKind::Limit, "run.signals".into()));
        signals.take(&"other".into()).unwrap();
        signals.try_push("other".into(), Value::Null).unwrap();
    }

    #[test]
    fn byte_limit_rejects_signals_until_some_are_taken() {
        let mut signals = SignalBuffer::default();
        let large = Value::bytes(vec![7_u8; 3 << 20]);
        for _ in 0..5 {
            signals.try_push("large".into(), large.clone()).unwrap();
        }
        assert_eq!(push_error(&mut signals, large.clone()), (ErrorKind::Limit, "run.signals".into()));
        signals.try_push("small".into(), 1.into()).unwrap();
        for _ in 0..5 {
            signals.take(&"large".into()).unwrap();
        }
        assert_eq!(signals.usage().checked_add(&"large".into(), &large).unwrap().count, 2);
    }

    #[test]
    fn force_push_ignores_the_limits() {
        let mut signals = SignalBuffer::default();
        let huge = Value::bytes(vec![7_u8; 17 << 20]);
        assert_eq!(push_error(&mut signals, huge.clone()).0, ErrorKind::Limit);
        signals.force_push("go".into(), huge.clone());
        assert_eq!(signals.take(&"go".into()), Some(huge));
        assert_eq!(signals.usage(), SignalUsage::default());
    }
}
