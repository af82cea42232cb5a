//! [`Purpose`]: why a flow has started.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::AtomicBool},
};

use kailash_core::Text;
use serde::{Deserialize, Serialize};

use super::{outbox::ItemObserver, replay_gate::ReplayWiring};
use crate::{flow::storage::durable::DurableLinkId, plan::BodyInterceptor};

/// Why a flow has started.
#[derive(Clone)]
pub(in crate::flow) enum Purpose {
    /// To do its work.
    Live,
    /// To do its work for the time of a recording.
    Record,
    /// To empty some of its links before a change. It is stopping from its first moment.
    Drain(Arc<Drain>),
    /// To let other processes read its durable links. It has already ended, so no node runs.
    Serve,
    /// To be tested. All nodes stay on the executor of the test.
    Test(TestHooks),
    /// To be tested with recorded items, which pass each link when the replay says so.
    Replay(TestHooks, Arc<ReplayWiring>),
}

impl Purpose {
    pub(in crate::flow) fn drain(&self) -> Option<&Drain> {
        match self {
            Self::Drain(drain) => Some(drain),
            _ => None,
        }
    }

    pub(in crate::flow) fn test_hooks(&self) -> Option<&TestHooks> {
        match self {
            Self::Test(hooks) | Self::Replay(hooks, _) => Some(hooks),
            Self::Live | Self::Record | Self::Drain(_) | Self::Serve => None,
        }
    }

    pub(in crate::flow) fn replay(&self) -> Option<&ReplayWiring> {
        match self {
            Self::Replay(_, wiring) => Some(wiring),
            _ => None,
        }
    }

    /// Whether no later start continues this one, so that its sources ask no peer to keep items.
    pub(super) fn is_trial(&self) -> bool {
        match self {
            Self::Record | Self::Test(_) | Self::Replay(..) => true,
            Self::Live | Self::Drain(_) | Self::Serve => false,
        }
    }

    /// Whether the nodes take new items from the world, and work with their real peers.
    pub(in crate::flow) fn is_live(&self) -> bool {
        match self {
            Self::Live | Self::Record => true,
            Self::Drain(_) | Self::Serve | Self::Test(_) | Self::Replay(..) => false,
        }
    }
}

/// How a test replaces the bodies of nodes, and sees their items.
#[derive(Clone)]
pub(in crate::flow) struct TestHooks {
    pub(in crate::flow) bodies: Arc<BodyInterceptor>,
    pub(in crate::flow) observer: Arc<ItemObserver>,
}

/// One attempt to empty some links.
pub(in crate::flow) struct Drain {
    pub(in crate::flow) plan: DrainPlan,
    /// Whether it has been given up. The inbox of each node shares this.
    pub(in crate::flow) is_over: Arc<AtomicBool>,
}

/// What runs during a drain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::flow) struct DrainPlan {
    pub(in crate::flow) nodes: HashSet<Text>,
    /// The links that are read, each with its consumer.
    pub(in crate::flow) links: HashSet<(Text, DurableLinkId)>,
}

impl DrainPlan {
    pub(in crate::flow) fn runs(&self, node: &Text) -> bool {
        self.nodes.contains(node)
    }

    pub(in crate::flow) fn reads(&self, node: &Text, link: &DurableLinkId) -> bool {
        self.links.contains(&(node.clone(), link.clone()))
    }
}
