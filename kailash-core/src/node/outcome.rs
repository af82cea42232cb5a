//! The outcome of a body: its outputs, or a request to suspend.

use serde::{Deserialize, Serialize};

use super::Outputs;
use crate::{Text, Value, exec::Timestamp};

/// The outcome of one execution of a body.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The node finished. Ports without a value are branches that were not taken.
    Done(Outputs),
    /// The node waits for an external event and uses no task in the meantime. It then runs again with the same inputs
    /// and with [`Inputs::woken`](super::Inputs::woken) set. Only [`suspending`](super::Body::suspending) bodies may
    /// return this.
    Suspend(Wake),
}

impl From<Outputs> for Outcome {
    fn from(outputs: Outputs) -> Self {
        Self::Done(outputs)
    }
}

/// The condition that wakes a suspended node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wake {
    /// A deadline.
    At(Timestamp),
    /// A signal with this name, sent to the run.
    Signal(Text),
    /// A signal or a deadline, whichever comes first.
    Either {
        /// The name of the signal.
        signal: Text,
        /// The deadline.
        at: Timestamp,
    },
}

impl Wake {
    /// Returns the deadline, if there is one.
    #[must_use]
    pub fn at(&self) -> Option<Timestamp> {
        match self {
            Self::At(at) | Self::Either { at, .. } => Some(*at),
            Self::Signal(_) => None,
        }
    }

    /// Returns the name of the signal, if there is one.
    #[must_use]
    pub fn signal(&self) -> Option<&Text> {
        match self {
            Self::Signal(signal) | Self::Either { signal, .. } => Some(signal),
            Self::At(_) => None,
        }
    }
}

/// The reason why a suspended node was woken.
#[derive(Clone, Debug, PartialEq)]
pub enum Woken {
    /// The deadline was reached.
    Time,
    /// The signal arrived with this value.
    Signal(Value),
}
