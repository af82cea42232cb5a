//! [`LocalEnd`]: what a link between two processes knows of the part in this one.

use std::sync::Arc;

use kailash_core::{RunId, Text, exec::Clock};

use super::{
    extent::Extent,
    lifecycle::{FlowPhase, Lifecycle},
};

/// The part of a flow at this end of a link.
pub(in crate::flow) struct LocalEnd {
    /// The id of this start of the part.
    pub(in crate::flow) id: RunId,
    /// Parts connect only if they have the same fingerprint.
    pub(in crate::flow) fingerprint: Text,
    pub(in crate::flow) extent: Extent,
    pub(in crate::flow) lifecycle: Arc<Lifecycle>,
    pub(in crate::flow) clock: Arc<dyn Clock>,
}

impl LocalEnd {
    /// Waits until a standalone part stops while remote nodes may keep running. Never returns for any other flow.
    pub(super) async fn standalone_stopping(&self) {
        if !self.extent.is_standalone() {
            std::future::pending::<()>().await;
        }
        self.lifecycle.wait_for_phase(FlowPhase::Stopping).await;
    }
}
