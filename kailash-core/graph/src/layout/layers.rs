//! Layer assignment: gives each node a layer and adds a bend wherever an edge crosses a layer.

use super::LayoutEdge;

/// The vertices of each layer. Vertices with an index below `node_count` are nodes; the others are bends.
pub(super) struct Layering {
    pub(super) node_count: usize,
    /// The layer of each vertex.
    pub(super) layer_of: Vec<usize>,
    /// The vertices of each layer, from top to bottom.
    pub(super) rows: Vec<Vec<usize>>,
    /// The vertices of each edge, from its source through its bends to its target; empty for a back edge.
    pub(super) chains: Vec<Vec<usize>>,
}

impl Layering {
    /// Assigns each of `count` nodes to a layer after those of all its predecessors.
    pub(super) fn new(count: usize, edges: &[LayoutEdge]) -> Self {
        let back = find_back_edges(count, edges);
        let forward: Vec<(usize, usize)> = edges
            .iter()
            .zip(&back)
            .filter(|(_, back)| !**back)
            .map(|(edge, _)| (edge.from, edge.to))
            .collect();
        let mut layer_of: Vec<usize> = longest_paths(count, &forward);
        let mut rows = vec![Vec::new(); layer_of.iter().max().map_or(0, |max| max + 1)];
        for (node, layer) in layer_of.iter().enumerate() {
            rows[*layer].push(node);
        }
        let mut chains = Vec::with_capacity(edges.len());
        for edge in edges {
            let first = layer_of[edge.from];
            let last = layer_of[edge.to];
            if first >= last {
                chains.push(Vec::new());
                continue;
            }
            let mut chain = vec![edge.from];
            for (layer, row) in rows.iter_mut().enumerate().take(last).skip(first + 1) {
                row.push(layer_of.len());
                chain.push(layer_of.len());
                layer_of.push(layer);
            }
            chain.push(edge.to);
            chains.push(chain);
        }
        Self { node_count: count, layer_of, rows, chains }
    }

    /// Returns the number of nodes and bends.
    pub(super) fn vertex_count(&self) -> usize {
        self.layer_of.len()
    }

    /// Returns the number of layers that a back edge spans.
    pub(super) fn span(&self, edge: &LayoutEdge) -> usize {
        self.layer_of[edge.from] - self.layer_of[edge.to]
    }

    /// Returns every step of an edge from one layer to the next, as (edge, from vertex, to vertex).
    pub(super) fn steps(&self) -> impl Iterator<Item = (usize, usize, usize)> {
        let chains = self.chains.iter().enumerate();
        chains.flat_map(|(edge, chain)| chain.windows(2).map(move |step| (edge, step[0], step[1])))
    }
}

/// Finds the back edges: those that are marked, and those that close a cycle in a depth-first search.
fn find_back_edges(count: usize, edges: &[LayoutEdge]) -> Vec<bool> {
    let mut back: Vec<bool> = edges.iter().map(|edge| edge.back || edge.from == edge.to).collect();
    let mut outgoing = vec![Vec::new(); count];
    let mut has_incoming = vec![false; count];
    for (index, edge) in edges.iter().enumerate().filter(|(index, _)| !back[*index]) {
        outgoing[edge.from].push(index);
        has_incoming[edge.to] = true;
    }
    #[derive(Clone, Copy, PartialEq)]
    enum VisitState {
        New,
        Open,
        Done,
    }
    let mut state = vec![VisitState::New; count];
    let (starts, others): (Vec<usize>, Vec<usize>) = (0..count).partition(|node| !has_incoming[*node]);
    for start in starts.into_iter().chain(others) {
        if state[start] != VisitState::New {
            continue;
        }
        let mut path = vec![(start, 0)];
        state[start] = VisitState::Open;
        while let Some((node, next)) = path.last_mut() {
            let Some(edge) = outgoing[*node].get(*next).copied() else {
                state[*node] = VisitState::Done;
                path.pop();
                continue;
            };
            *next += 1;
            let to = edges[edge].to;
            match state[to] {
                VisitState::New => {
                    state[to] = VisitState::Open;
                    path.push((to, 0));
                }
                VisitState::Open => back[edge] = true,
                VisitState::Done => {}
            }
        }
    }
    back
}

/// Returns the length of the longest path to each node. A node without predecessors gets the layer just before its
/// earliest successor.
fn longest_paths(count: usize, forward_edges: &[(usize, usize)]) -> Vec<usize> {
    let mut in_degree = vec![0_usize; count];
    let mut outgoing = vec![Vec::new(); count];
    for (from, to) in forward_edges {
        outgoing[*from].push(*to);
        in_degree[*to] += 1;
    }
    let sources: Vec<usize> = (0..count).filter(|node| in_degree[*node] == 0).collect();
    let mut layer = vec![0_usize; count];
    let mut ready = sources.clone();
    while let Some(node) = ready.pop() {
        for to in &outgoing[node] {
            layer[*to] = layer[*to].max(layer[node] + 1);
            in_degree[*to] -= 1;
            if in_degree[*to] == 0 {
                ready.push(*to);
            }
        }
    }
    for source in sources {
        if let Some(first) = outgoing[source].iter().map(|to| layer[*to]).min() {
            layer[source] = first.saturating_sub(1);
        }
    }
    layer
}
