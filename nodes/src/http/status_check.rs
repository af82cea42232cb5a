//! When a status other than 2xx fails a node.

use kailash_core::node::{Context, Setup};

/// When a status other than 2xx fails a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum StatusCheck {
    Always,
    Never,
    /// In a flow in which no link carries the status: the item would be lost and counted as a success.
    #[default]
    IfDiscarded,
}

impl StatusCheck {
    /// The check for `raise_for_status`, which is false also if the config leaves it out.
    pub(super) fn of(raise_for_status: bool, setup: &Setup<'_>) -> Self {
        match (raise_for_status, setup.config.get("raise_for_status")) {
            (true, _) => Self::Always,
            (false, Some(_)) => Self::Never,
            (false, None) => Self::IfDiscarded,
        }
    }

    /// Whether the node fails. `reports` are the outputs in which it reports the status.
    pub(super) fn fails(self, reports: &[&str], cx: &Context) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::IfDiscarded => reports.iter().all(|output| cx.discards(output)),
        }
    }
}
