//! Coordinate assignment: chooses the y of each vertex so that edges are straight.
//!
//! Each layer moves towards the y of its neighbours by a least-squares fit that preserves order and gaps (isotonic
//! regression: pool adjacent violators).

use super::{layers::Layering, ports::PortOffsets};

pub(super) const BEND_HEIGHT: f64 = 6.0;
const NODE_GAP: f64 = 26.0;
const BEND_GAP: f64 = 16.0;
const SWEEPS: usize = 40;

struct NeighbourPull {
    other: usize,
    /// The preferred distance of the vertex below `other`.
    offset: f64,
    weight: f64,
}

/// Returns the y of the centre of each vertex.
pub(super) fn assign_y(layers: &Layering, heights: &[f64], ports: &PortOffsets) -> Vec<f64> {
    let count = layers.vertex_count();
    let mut incoming = empty_pulls(count);
    let mut outgoing = empty_pulls(count);
    for (edge, from, to) in layers.steps() {
        let source_offset = if from < layers.node_count { ports.source[edge] } else { 0.0 };
        let target_offset = if to < layers.node_count { ports.target[edge] } else { 0.0 };
        let weight = match (from < layers.node_count, to < layers.node_count) {
            (true, true) => 1.0,
            (false, false) => 8.0,
            _ => 2.0,
        };
        incoming[to].push(NeighbourPull { other: from, offset: source_offset - target_offset, weight });
        outgoing[from].push(NeighbourPull { other: to, offset: target_offset - source_offset, weight });
    }
    let mut y = vec![0.0; count];
    for row in &layers.rows {
        let gaps = gaps(row, layers.node_count, heights);
        let half = gaps.last().copied().unwrap_or(0.0) / 2.0;
        for (vertex, gap) in row.iter().zip(gaps) {
            y[*vertex] = gap - half;
        }
    }
    let sweeps = if count > 4000 { 6 } else { SWEEPS };
    for sweep in 0..sweeps {
        let both = sweep + 12 >= sweeps;
        let mut rows: Vec<&Vec<usize>> = layers.rows.iter().collect();
        if sweep % 2 == 1 {
            rows.reverse();
        }
        for row in rows {
            let sides: &[&Vec<Vec<NeighbourPull>>] = match (both, sweep % 2) {
                (true, _) => &[&incoming, &outgoing],
                (false, 0) => &[&incoming],
                _ => &[&outgoing],
            };
            settle(row, layers.node_count, heights, sides, &mut y);
        }
    }
    straighten(layers, heights, ports, &mut y);
    y
}

/// Aligns the bends of each edge at one y, as far as their neighbours allow. Prefers the y of one end of the edge.
fn straighten(layers: &Layering, heights: &[f64], ports: &PortOffsets, y: &mut [f64]) {
    let mut position_of = vec![0; y.len()];
    for row in &layers.rows {
        for (position, vertex) in row.iter().enumerate() {
            position_of[*vertex] = position;
        }
    }
    for _ in 0..3 {
        for (edge, chain) in layers.chains.iter().enumerate().filter(|(_, chain)| chain.len() > 2) {
            let ends = [y[chain[0]] + ports.source[edge], y[chain[chain.len() - 1]] + ports.target[edge]];
            let mut rest = &chain[1..chain.len() - 1];
            while !rest.is_empty() {
                let mut from = f64::MIN;
                let mut to = f64::MAX;
                let fits = rest.iter().take_while(|vertex| {
                    let (above, below) = free_range(layers, heights, y, position_of[**vertex], **vertex);
                    let free = from.max(above) <= to.min(below);
                    if free {
                        from = from.max(above);
                        to = to.min(below);
                    }
                    free
                });
                let count = fits.count().max(1);
                let (run, after) = rest.split_at(count);
                #[expect(clippy::cast_precision_loss, reason = "bends are few")]
                let mean = run.iter().map(|vertex| y[*vertex]).sum::<f64>() / count as f64;
                let candidates = ends.iter().copied().filter(|end| (from..=to).contains(end));
                let height = candidates.min_by(|a, b| (a - mean).abs().total_cmp(&(b - mean).abs()));
                let height = height.unwrap_or_else(|| mean.max(from).min(to));
                run.iter().for_each(|vertex| y[*vertex] = height);
                rest = after;
            }
        }
    }
}

/// Returns the range of y in which a bend can move without touching its neighbours.
fn free_range(layers: &Layering, heights: &[f64], y: &[f64], position: usize, vertex: usize) -> (f64, f64) {
    let row = &layers.rows[layers.layer_of[vertex]];
    let min_distance = |other: usize| f64::midpoint(heights[other], heights[vertex]) + BEND_GAP;
    let above =
        position.checked_sub(1).map_or(f64::MIN, |position| y[row[position]] + min_distance(row[position]));
    let below = row.get(position + 1).map_or(f64::MAX, |other| y[*other] - min_distance(*other));
    // Neighbours at exactly the minimum distance leave an empty range. Rounding must not invert that range.
    (above.min(y[vertex]), below.max(y[vertex]))
}

fn empty_pulls(count: usize) -> Vec<Vec<NeighbourPull>> {
    (0..count).map(|_| Vec::new()).collect()
}

/// Returns the minimum distance of each vertex below the first vertex of the row.
fn gaps(row: &[usize], nodes: usize, heights: &[f64]) -> Vec<f64> {
    let mut offset = 0.0;
    let mut gaps = Vec::with_capacity(row.len());
    for (index, vertex) in row.iter().enumerate() {
        if let Some(above) = index.checked_sub(1).map(|index| row[index]) {
            let gap = if *vertex < nodes && above < nodes { NODE_GAP } else { BEND_GAP };
            offset += f64::midpoint(heights[above], heights[*vertex]) + gap;
        }
        gaps.push(offset);
    }
    gaps
}

/// Moves the vertices of a row towards the y that their neighbours pull them to.
fn settle(row: &[usize], nodes: usize, heights: &[f64], sides: &[&Vec<Vec<NeighbourPull>>], y: &mut [f64]) {
    let gaps = gaps(row, nodes, heights);
    // Blocks of touching vertices: (weighted sum of targets, weight, count).
    let mut blocks: Vec<(f64, f64, usize)> = Vec::with_capacity(row.len());
    for (vertex, gap) in row.iter().zip(&gaps) {
        let mut target = 0.0;
        let mut weight = 0.0;
        for pull in sides.iter().flat_map(|side| &side[*vertex]) {
            target += pull.weight * (y[pull.other] + pull.offset);
            weight += pull.weight;
        }
        if weight == 0.0 {
            target = y[*vertex] * 0.01;
            weight = 0.01;
        }
        blocks.push((target - gap * weight, weight, 1));
        while let [.., above, below] = blocks[..]
            && above.0 / above.1 > below.0 / below.1
        {
            blocks.pop();
            if let Some(last) = blocks.last_mut() {
                *last = (above.0 + below.0, above.1 + below.1, above.2 + below.2);
            }
        }
    }
    let mut position = 0;
    for (target, weight, count) in blocks {
        for _ in 0..count {
            y[row[position]] = target / weight + gaps[position];
            position += 1;
        }
    }
}
