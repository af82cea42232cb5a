//! Sorts the units of a scope topologically (A. B. Kahn, CACM 5(11), 1962).

use super::group::NodeGroup;

/// Returns the positions of `groups` in topological order; `edges` join nodes. Fails with a node of a dependency loop.
pub(super) fn topological_order(
    count: usize,
    groups: &[NodeGroup],
    edges: &(impl Iterator<Item = (usize, usize)> + Clone),
) -> Result<Vec<usize>, usize> {
    let mut group_of = vec![usize::MAX; count];
    for (index, group) in groups.iter().enumerate() {
        for node in group.nodes() {
            group_of[*node] = index;
        }
    }
    let crossing =
        || edges.clone().map(|(from, to)| (group_of[from], group_of[to])).filter(|(from, to)| from != to);
    let mut in_degree = vec![0_u32; groups.len()];
    let mut start = vec![0_usize; groups.len() + 1];
    for (from, to) in crossing() {
        start[from + 1] += 1;
        in_degree[to] += 1;
    }
    for index in 0..groups.len() {
        start[index + 1] += start[index];
    }
    let mut fill = start.clone();
    let mut successors = vec![0_usize; start[groups.len()]];
    for (from, to) in crossing() {
        successors[fill[from]] = to;
        fill[from] += 1;
    }
    let mut order: Vec<usize> = (0..groups.len()).filter(|group| in_degree[*group] == 0).collect();
    let mut cursor = 0;
    while let Some(group) = order.get(cursor).copied() {
        cursor += 1;
        for next in &successors[start[group]..start[group + 1]] {
            in_degree[*next] -= 1;
            if in_degree[*next] == 0 {
                order.push(*next);
            }
        }
    }
    if order.len() == groups.len() {
        Ok(order)
    } else {
        Err(groups[find_group_in_loop(&in_degree, crossing())].nodes()[0])
    }
}

/// Returns a group that is part of a loop, not merely downstream of one. Walking back from any blocked group ends in a
/// loop.
fn find_group_in_loop(in_degree: &[u32], edges: impl Iterator<Item = (usize, usize)>) -> usize {
    let mut predecessor = vec![usize::MAX; in_degree.len()];
    for (from, to) in edges.filter(|(from, to)| in_degree[*from] > 0 && in_degree[*to] > 0) {
        predecessor[to] = from;
    }
    let mut current = in_degree.iter().position(|in_degree| *in_degree > 0).unwrap_or_default();
    for _ in in_degree {
        current = predecessor[current];
    }
    current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_a_group_in_the_loop_not_a_downstream_one() {
        let groups = [NodeGroup::Single(3), NodeGroup::Pipeline(vec![0, 2]), NodeGroup::Single(1)];
        let edges = [(0, 1), (1, 2), (2, 3)];
        let stuck = topological_order(4, &groups, &edges.into_iter());
        assert!(stuck == Err(0) || stuck == Err(1), "3 only waits for the loop: {stuck:?}");
    }

    #[test]
    fn groups_follow_their_dependencies() {
        let groups = [NodeGroup::Single(2), NodeGroup::Single(1), NodeGroup::Single(0)];
        assert_eq!(topological_order(3, &groups, &[(0, 1), (1, 2)].into_iter()), Ok(vec![2, 1, 0]));
    }
}
