//! Port positions: stacks the ports of a node in the vertical order of the vertices that they connect to.

use std::collections::BTreeMap;

use super::{LayoutEdge, PORT_SPACING, layers::Layering};

/// For each edge, the offsets of its source port and target port below the centre of their node.
pub(super) struct PortOffsets {
    pub(super) source: Vec<f64>,
    pub(super) target: Vec<f64>,
}

impl PortOffsets {
    /// Puts all ports at the centre of their node.
    pub(super) fn centred(edge_count: usize) -> Self {
        Self { source: vec![0.0; edge_count], target: vec![0.0; edge_count] }
    }

    /// Orders ports by the `y` of the vertex at the other end. Back edges get the outermost ports, shortest first, so
    /// that they do not cross each other.
    pub(super) fn new(edges: &[LayoutEdge], layers: &Layering, y: &[f64]) -> Self {
        let below: Vec<bool> = edges.iter().map(|edge| passes_below(edge, layers, y)).collect();
        #[expect(clippy::cast_precision_loss, reason = "layers and lines are few")]
        let back_edge_y = |edge: usize| {
            let inner = 1e9 - layers.span(&edges[edge]) as f64 - edge as f64 * 1e-5;
            if below[edge] { inner } else { -inner }
        };
        let source = side_offsets(edges, 0, |index| {
            layers.chains[index].get(1).map_or_else(|| back_edge_y(index), |next| y[*next])
        });
        let target = side_offsets(edges, 1, |index| {
            let chain = &layers.chains[index];
            chain.len().checked_sub(2).map_or_else(|| back_edge_y(index), |last| y[chain[last]])
        });
        Self { source, target }
    }
}

/// Returns whether a back edge passes below the nodes rather than above them.
pub(super) fn passes_below(edge: &LayoutEdge, layers: &Layering, y: &[f64]) -> bool {
    let first = layers.layer_of[edge.to];
    let last = layers.layer_of[edge.from];
    let between = layers.rows[first.min(last)..=first.max(last)].iter().flatten();
    let (top, bottom) = between
        .fold((f64::MAX, f64::MIN), |(top, bottom), vertex| (top.min(y[*vertex]), bottom.max(y[*vertex])));
    let edge_y = f64::midpoint(y[edge.from], y[edge.to]);
    bottom - edge_y <= edge_y - top + 1.0
}

/// The edges of one port, and the y of the vertex at the other end of each.
#[derive(Default)]
struct PortEdges {
    heights: Vec<f64>,
    edges: Vec<usize>,
}

#[expect(clippy::cast_precision_loss, reason = "ports are few")]
fn side_offsets(edges: &[LayoutEdge], end: usize, height: impl Fn(usize) -> f64) -> Vec<f64> {
    let mut nodes: BTreeMap<usize, BTreeMap<usize, PortEdges>> = BTreeMap::new();
    for (index, edge) in edges.iter().enumerate() {
        let node = if end == 0 { edge.from } else { edge.to };
        let port = nodes.entry(node).or_default().entry(edge.ports[end]).or_default();
        port.heights.push(height(index));
        port.edges.push(index);
    }
    let mut offsets = vec![0.0; edges.len()];
    for ports in nodes.into_values() {
        let mean = |heights: &[f64]| heights.iter().map(|height| height / heights.len() as f64).sum::<f64>();
        let mut ordered: Vec<(f64, Vec<usize>)> =
            ports.into_values().map(|port| (mean(&port.heights), port.edges)).collect();
        ordered.sort_by(|a, b| a.0.total_cmp(&b.0));
        let middle = (ordered.len() as f64 - 1.0) / 2.0;
        for (position, (_, port_edges)) in ordered.into_iter().enumerate() {
            for edge in port_edges {
                offsets[edge] = (position as f64 - middle) * PORT_SPACING;
            }
        }
    }
    offsets
}
