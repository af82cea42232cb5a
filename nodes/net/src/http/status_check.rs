//! Decides whether a status other than 2xx fails a node.

use kailash_core::node::Context;

/// When a status other than 2xx fails a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum StatusCheck {
    Always,
    Never,
    /// Only if the status is [discarded](Context::discards). Otherwise the item would be lost but counted as a success.
    #[default]
    IfDiscarded,
}

impl StatusCheck {
    /// Selects the check for `raise_for_status`.
    pub(super) fn from_config(raise_for_status: Option<bool>) -> Self {
        match raise_for_status {
            Some(true) => Self::Always,
            Some(false) => Self::Never,
            None => Self::IfDiscarded,
        }
    }

    /// Returns whether the node fails. `status_outputs` are the outputs that report the status.
    pub(super) fn fails(self, status_outputs: &[&str], cx: &Context) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::IfDiscarded => status_outputs.iter().all(|output| cx.discards(output)),
        }
    }
}
