//! [`Extent`]: which nodes of a flow run in this process, and how closely the others are tied to them.

use std::{collections::HashSet, sync::Arc};

use kailash_core::Text;

/// Where a flow runs.
#[derive(Clone)]
pub(in crate::flow) enum Extent {
    /// All nodes run in this process.
    Whole,
    /// The part shares its folder with the other processes, and stops when they do.
    Joined(Arc<PartNodes>),
    /// The part has its own folder, and starts and stops independently.
    Standalone(Arc<PartNodes>),
    /// The part is standalone, and may move to another host.
    Movable(Arc<PartNodes>),
}

impl Extent {
    /// Whether `node` runs in this process.
    pub(in crate::flow) fn contains(&self, node: &Text) -> bool {
        match self {
            Self::Whole => true,
            Self::Joined(nodes) | Self::Standalone(nodes) | Self::Movable(nodes) => nodes.ids.contains(node),
        }
    }

    /// Returns the nodes of a part that starts and stops independently.
    pub(in crate::flow) fn standalone_nodes(&self) -> Option<&[Text]> {
        match self {
            Self::Whole | Self::Joined(_) => None,
            Self::Standalone(nodes) | Self::Movable(nodes) => Some(&nodes.in_order),
        }
    }

    pub(in crate::flow) fn is_standalone(&self) -> bool {
        self.standalone_nodes().is_some()
    }
}

/// The ids of the nodes of a part.
pub(in crate::flow) struct PartNodes {
    /// In the given order, which is part of the name of a standalone part's folder.
    in_order: Vec<Text>,
    ids: HashSet<Text>,
}

impl PartNodes {
    pub(in crate::flow) fn new(nodes: impl IntoIterator<Item = Text>) -> Arc<Self> {
        let in_order: Vec<Text> = nodes.into_iter().collect();
        Arc::new(Self { ids: in_order.iter().cloned().collect(), in_order })
    }
}
