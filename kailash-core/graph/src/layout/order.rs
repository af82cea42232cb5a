//! Crossing reduction: orders each layer with barycentre sweeps, followed by swaps of adjacent vertices.

use super::layers::Layering;

/// The number of sweeps over all layers. Graphs with more than `LARGE_GRAPH_VERTICES` vertices get fewer.
const SWEEPS: usize = 24;
const LARGE_GRAPH_VERTICES: usize = 4000;

/// Orders the vertices of every layer.
pub(super) fn order(layers: &mut Layering) {
    let count = layers.vertex_count();
    let mut predecessors = vec![Vec::new(); count];
    let mut successors = vec![Vec::new(); count];
    for (_, from, to) in layers.steps() {
        predecessors[to].push(from);
        successors[from].push(to);
    }
    initial_order(layers, &successors);
    let mut position_of = positions(layers);
    let mut best = (crossings(layers, &successors, &position_of), layers.rows.clone());
    for sweep in 0..if count > LARGE_GRAPH_VERTICES { 4 } else { SWEEPS } {
        if best.0 == 0 {
            break;
        }
        let rows = 0..layers.rows.len();
        if sweep % 2 == 0 {
            rows.skip(1)
                .for_each(|row| sort_by_barycentre(&mut layers.rows[row], &predecessors, &mut position_of));
        } else {
            rows.rev()
                .skip(1)
                .for_each(|row| sort_by_barycentre(&mut layers.rows[row], &successors, &mut position_of));
        }
        if count <= LARGE_GRAPH_VERTICES {
            for row in &mut layers.rows {
                swap_adjacent(row, &predecessors, &successors, &mut position_of);
            }
        }
        let crossings = crossings(layers, &successors, &position_of);
        if crossings < best.0 {
            best = (crossings, layers.rows.clone());
        }
    }
    layers.rows = best.1;
}

/// Orders the vertices by a depth-first traversal from the first layer, so that related vertices start out adjacent.
fn initial_order(layers: &mut Layering, successors: &[Vec<usize>]) {
    let mut visit_order = vec![usize::MAX; layers.vertex_count()];
    let mut next = 0;
    let starts: Vec<usize> = layers.rows.iter().flatten().copied().collect();
    for start in starts {
        let mut stack = vec![start];
        while let Some(vertex) = stack.pop() {
            if visit_order[vertex] == usize::MAX {
                visit_order[vertex] = next;
                next += 1;
                stack.extend(successors[vertex].iter().rev());
            }
        }
    }
    for row in &mut layers.rows {
        row.sort_by_key(|vertex| visit_order[*vertex]);
    }
}

fn positions(layers: &Layering) -> Vec<usize> {
    let mut position_of = vec![0; layers.vertex_count()];
    for row in &layers.rows {
        update_positions(row, &mut position_of);
    }
    position_of
}

fn update_positions(row: &[usize], position_of: &mut [usize]) {
    for (position, vertex) in row.iter().enumerate() {
        position_of[*vertex] = position;
    }
}

#[expect(clippy::cast_precision_loss, reason = "positions are small")]
fn sort_by_barycentre(row: &mut [usize], neighbours: &[Vec<usize>], position_of: &mut [usize]) {
    let centre = |vertex: usize| {
        let adjacent = &neighbours[vertex];
        if adjacent.is_empty() {
            return position_of[vertex] as f64;
        }
        adjacent.iter().map(|other| position_of[*other] as f64).sum::<f64>() / adjacent.len() as f64
    };
    let mut keyed: Vec<(f64, usize)> = row.iter().map(|vertex| (centre(*vertex), *vertex)).collect();
    keyed.sort_by(|a, b| a.0.total_cmp(&b.0));
    for (slot, (_, vertex)) in row.iter_mut().zip(keyed) {
        *slot = vertex;
    }
    update_positions(row, position_of);
}

/// Swaps adjacent vertices as long as that removes crossings.
fn swap_adjacent(
    row: &mut [usize],
    predecessors: &[Vec<usize>],
    successors: &[Vec<usize>],
    position_of: &mut [usize],
) {
    let crossed = |a: &[usize], b: &[usize], position_of: &[usize]| -> usize {
        a.iter().map(|x| b.iter().filter(|y| position_of[**y] < position_of[*x]).count()).sum()
    };
    for _ in 0..4 {
        let mut changed = false;
        for left in 1..row.len() {
            let a = row[left - 1];
            let b = row[left];
            let current = crossed(&predecessors[a], &predecessors[b], position_of)
                + crossed(&successors[a], &successors[b], position_of);
            let swapped = crossed(&predecessors[b], &predecessors[a], position_of)
                + crossed(&successors[b], &successors[a], position_of);
            if swapped < current {
                row.swap(left - 1, left);
                position_of[a] = left;
                position_of[b] = left - 1;
                changed = true;
            }
        }
        if !changed {
            break;
        }
    }
}

/// Counts the crossings as inversions, with an accumulator tree (Barth, Mutzel, Jünger 2002).
fn crossings(layers: &Layering, successors: &[Vec<usize>], position_of: &[usize]) -> usize {
    let mut total = 0;
    for (index, row) in layers.rows.iter().enumerate() {
        let width = layers.rows.get(index + 1).map_or(0, Vec::len);
        let mut sums = vec![0_usize; width + 1];
        let mut seen = 0;
        for vertex in row {
            let mut ends: Vec<usize> = successors[*vertex].iter().map(|to| position_of[*to]).collect();
            ends.sort_unstable();
            for end in &ends {
                let mut not_below = 0;
                let mut slot = end + 1;
                while slot > 0 {
                    not_below += sums[slot];
                    slot &= slot - 1;
                }
                total += seen - not_below;
            }
            for end in ends {
                seen += 1;
                let mut slot = end + 1;
                while slot <= width {
                    sums[slot] += 1;
                    slot += slot & slot.wrapping_neg();
                }
            }
        }
    }
    total
}
