//! Decides whether a status other than 2xx fails a node.

use kailash_core::node::Context;

/// When a status other than 2xx fails a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum StatusCheck {
    Always,
    Never,
    /// Only if the status [is unread](Context::is_unread), because the failure would otherwise count as a success.
    #[default]
    IfUnread,
}

impl StatusCheck {
    /// Selects the check for `raise_for_status`.
    pub(super) fn from_config(raise_for_status: Option<bool>) -> Self {
        match raise_for_status {
            Some(true) => Self::Always,
            Some(false) => Self::Never,
            None => Self::IfUnread,
        }
    }

    /// Returns whether the node fails. `status_outputs` are the outputs that report the status.
    pub(super) fn fails(self, status_outputs: &[&str], cx: &Context) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::IfUnread => status_outputs.iter().all(|output| cx.is_unread(output)),
        }
    }
}
