//! The floor: boxed async nodes run one after another in topological order.

use std::{any::Any, future::Future, pin::Pin, sync::Arc};

type SlotValue = Arc<dyn Any + Send + Sync>;
type BoxedNode = Box<
    dyn Fn(&[Option<SlotValue>], &[usize]) -> Pin<Box<dyn Future<Output = SlotValue> + Send>> + Send + Sync,
>;

/// Nodes in topological order, each with the indices of its input nodes.
pub(crate) struct FloorGraph(Vec<(BoxedNode, Vec<usize>)>);

fn add() -> BoxedNode {
    Box::new(|slots, from| {
        let inputs = from.iter().filter_map(|source| slots[*source].as_ref()?.downcast_ref::<i64>());
        let sum: i64 = inputs.sum();
        Box::pin(async move { Arc::new(sum + 1) as SlotValue })
    })
}

impl FloorGraph {
    pub(crate) async fn run(&self) {
        let mut slots: Vec<Option<SlotValue>> = vec![None; self.0.len()];
        for (index, (node, from)) in self.0.iter().enumerate() {
            slots[index] = Some(node(&slots, from).await);
        }
        std::hint::black_box(slots);
    }
}

pub(crate) fn chain(length: usize) -> FloorGraph {
    FloorGraph((0..length).map(|i| (add(), if i == 0 { vec![] } else { vec![i - 1] })).collect())
}

pub(crate) fn fan(width: usize) -> FloorGraph {
    let mut nodes = vec![(add(), vec![])];
    nodes.extend((0..width).map(|_| (add(), vec![0])));
    nodes.push((add(), (1..=width).collect()));
    FloorGraph(nodes)
}

pub(crate) fn layered(edges: &[Vec<usize>]) -> FloorGraph {
    FloorGraph(edges.iter().map(|from| (add(), from.clone())).collect())
}
