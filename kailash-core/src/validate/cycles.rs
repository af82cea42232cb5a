//! Detection of unmarked cycles. Every back edge must be marked as a cycle.

use super::Issue;
use crate::workflow::{Document, Edge};

/// The maximum number of unmarked cycles that are reported.
const MAX_REPORTED_CYCLES: usize = 20;

/// Returns the unmarked cycles among `edges`, each as a list of node indices in path order. The cycles share no node,
/// so fixing them may reveal others.
pub(super) fn unmarked_cycles(count: usize, edges: &[Edge]) -> Vec<Vec<usize>> {
    let forward = || edges.iter().filter(|edge| edge.cycle.is_none());
    let mut in_degree = vec![0_u32; count];
    let successors = AdjacencyList::new(count, forward());
    for edge in forward() {
        in_degree[edge.to] += 1;
    }
    let mut remaining = vec![true; count];
    let mut ready: Vec<usize> = (0..count).filter(|node| in_degree[*node] == 0).collect();
    let mut cycles: Vec<Vec<usize>> = Vec::new();
    loop {
        while let Some(node) = ready.pop() {
            remaining[node] = false;
            for next in successors.of(node) {
                in_degree[*next] -= 1;
                if in_degree[*next] == 0 && remaining[*next] {
                    ready.push(*next);
                }
            }
        }
        let Some(first) =
            remaining.iter().position(|remaining| *remaining).filter(|_| cycles.len() < MAX_REPORTED_CYCLES)
        else {
            return cycles;
        };
        let cycle =
            find_cycle(first, forward().filter(|edge| remaining[edge.from] && remaining[edge.to]), count);
        for node in &cycle {
            remaining[*node] = false;
        }
        ready.extend(&cycle);
        cycles.push(cycle);
    }
}

/// Finds a cycle by walking backwards from `node` along `edges`. Every remaining node has a remaining predecessor.
fn find_cycle<'e>(mut node: usize, edges: impl Iterator<Item = &'e Edge>, count: usize) -> Vec<usize> {
    let mut predecessor = vec![usize::MAX; count];
    for edge in edges {
        predecessor[edge.to] = edge.from;
    }
    let mut seen = vec![usize::MAX; count];
    let mut walk = Vec::new();
    while seen[node] == usize::MAX {
        seen[node] = walk.len();
        walk.push(node);
        node = predecessor[node];
    }
    let mut cycle = walk.split_off(seen[node]);
    cycle.reverse();
    cycle
}

/// The successors of each node, in flat arrays.
struct AdjacencyList {
    start: Vec<usize>,
    to: Vec<usize>,
}

impl AdjacencyList {
    fn new<'e>(count: usize, edges: impl Iterator<Item = &'e Edge> + Clone) -> Self {
        let mut start = vec![0; count + 1];
        for edge in edges.clone() {
            start[edge.from + 1] += 1;
        }
        for i in 0..count {
            start[i + 1] += start[i];
        }
        let mut fill = start.clone();
        let mut to = vec![0; start[count]];
        for edge in edges {
            to[fill[edge.from]] = edge.to;
            fill[edge.from] += 1;
        }
        Self { start, to }
    }

    fn of(&self, node: usize) -> &[usize] {
        &self.to[self.start[node]..self.start[node + 1]]
    }
}

/// Returns the issue for an unmarked cycle, with its path in the message.
pub(super) fn unmarked_issue(path: &[usize], document: &Document) -> Issue {
    let mut ids: Vec<&str> = path.iter().map(|node| document.nodes[*node].id.as_str()).collect();
    ids.extend(ids.first().copied());
    Issue::error("cycle.unmarked", format!("these nodes wait for each other: {}", ids.join(" -> ")))
        .hint("mark the connection that leads back as a cycle with max_iterations, or remove it")
}
