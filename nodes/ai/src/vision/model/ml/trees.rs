//! Decision trees and their ensembles, such as random forests and gradient boosting.

use std::collections::{HashMap, HashSet};

use kailash_core::Result;

use super::{
    attributes::Attributes,
    scores::{Classes, Transform},
    table::{MlOperator, Table},
};
use crate::vision::model::{
    errors::{input_error, model_error},
    texts::TextCodes,
};

/// The attribute that says for each branch whether a missing number takes its true side.
pub(super) const MISSING_IS_TRUE: &str = "nodes_missing_value_tracks_true";

enum TreeNode {
    Branch(Branch),
    /// What it adds to each target.
    Leaf(Vec<(usize, f64)>),
}

struct Branch {
    column: usize,
    test: fn(&f64, &f64) -> bool,
    threshold: f64,
    missing_is_true: bool,
    /// The positions of the next nodes.
    if_true: usize,
    if_false: usize,
}

/// The position of each node, by the id of its tree and its id in there.
type NodePositions = HashMap<(i64, i64), usize>;

struct Forest {
    nodes: Vec<TreeNode>,
    roots: Vec<usize>,
}

impl Forest {
    /// `prefix` starts the names of the attributes of the leaves, whose weights are for fewer than `targets`.
    fn read(attributes: Attributes<'_>, prefix: &str, targets: usize) -> Result<Self> {
        let trees = attributes.integers("nodes_treeids");
        let ids = trees.iter().copied().zip(attributes.integers("nodes_nodeids").iter().copied());
        let positions: NodePositions = ids.zip(0..).collect();
        attributes.require(positions.len() == trees.len(), "nodes")?;

        // The first node of each tree is its root.
        let mut seen = HashSet::new();
        let roots = (0..trees.len()).filter(|position| seen.insert(trees[*position])).collect();

        let mut forest = Self { nodes: read_nodes(attributes, &positions)?, roots };
        forest.read_leaves(attributes, prefix, targets, &positions)?;
        Ok(forest)
    }

    fn read_leaves(
        &mut self,
        attributes: Attributes<'_>,
        prefix: &str,
        targets: usize,
        positions: &NodePositions,
    ) -> Result<()> {
        let [trees, leaves, ids] =
            ["treeids", "nodeids", "ids"].map(|name| attributes.integers(&format!("{prefix}_{name}")));
        let weights = attributes.floats(&format!("{prefix}_weights"));
        attributes.require([trees, leaves, ids].iter().all(|list| list.len() == weights.len()), "leaves")?;

        for (index, weight) in weights.into_iter().enumerate() {
            let node =
                positions.get(&(trees[index], leaves[index])).map(|position| &mut self.nodes[*position]);
            match (node, usize::try_from(ids[index])) {
                (Some(TreeNode::Leaf(votes)), Ok(target)) if target < targets => votes.push((target, weight)),
                _ => return Err(attributes.invalid("leaves")),
            }
        }
        Ok(())
    }

    /// Adds the weights of the leaves that `row` reaches to `sums`.
    fn add_votes(&self, row: &[f64], sums: &mut [f64]) -> Result<()> {
        for root in &self.roots {
            for (target, weight) in self.leaf_for(row, *root)? {
                sums[*target] += weight;
            }
        }
        Ok(())
    }

    fn leaf_for(&self, row: &[f64], mut position: usize) -> Result<&[(usize, f64)]> {
        for _ in 0..self.nodes.len() {
            let branch = match &self.nodes[position] {
                TreeNode::Leaf(votes) => return Ok(votes),
                TreeNode::Branch(branch) => branch,
            };
            let Some(number) = row.get(branch.column) else {
                return Err(input_error(format!("the model takes rows of more than {} numbers", row.len())));
            };

            let is_true =
                (branch.test)(number, &branch.threshold) || branch.missing_is_true && number.is_nan();
            position = if is_true { branch.if_true } else { branch.if_false };
        }
        Err(model_error("a tree of the model has a cycle"))
    }
}

/// Returns the nodes with empty leaves.
fn read_nodes(attributes: Attributes<'_>, positions: &NodePositions) -> Result<Vec<TreeNode>> {
    let [trees, columns, if_true, if_false] =
        ["nodes_treeids", "nodes_featureids", "nodes_truenodeids", "nodes_falsenodeids"]
            .map(|name| attributes.integers(name));
    let modes = attributes.texts("nodes_modes");
    let thresholds = attributes.floats("nodes_values");
    let missing_is_true = attributes.integers(MISSING_IS_TRUE);
    let lengths = [columns.len(), if_true.len(), if_false.len(), modes.len(), thresholds.len()];
    attributes.require(lengths == [trees.len(); 5], "nodes")?;

    let mut nodes = Vec::with_capacity(trees.len());
    for (index, mode) in modes.iter().enumerate() {
        let test: fn(&f64, &f64) -> bool = match mode.as_str() {
            "LEAF" => {
                nodes.push(TreeNode::Leaf(Vec::new()));
                continue;
            }
            "BRANCH_LEQ" => f64::le,
            "BRANCH_LT" => f64::lt,
            "BRANCH_GTE" => f64::ge,
            "BRANCH_GT" => f64::gt,
            "BRANCH_EQ" => f64::eq,
            "BRANCH_NEQ" => f64::ne,
            other => return Err(attributes.unsupported(&format!("the mode {other}"))),
        };

        let invalid = || attributes.invalid("branches");
        let position_of = |id: i64| positions.get(&(trees[index], id)).copied().ok_or_else(invalid);
        nodes.push(TreeNode::Branch(Branch {
            column: usize::try_from(columns[index]).map_err(|_| invalid())?,
            test,
            threshold: thresholds[index],
            missing_is_true: missing_is_true.get(index) == Some(&1),
            if_true: position_of(if_true[index])?,
            if_false: position_of(if_false[index])?,
        }));
    }
    Ok(nodes)
}

pub(super) struct TreeRegressor {
    forest: Forest,
    targets: usize,
    /// 1 for a sum, and the number of trees for their mean.
    divisor: f64,
    base: Vec<f64>,
    transform: Transform,
}

impl TreeRegressor {
    pub(super) fn read(attributes: Attributes<'_>) -> Result<Self> {
        let targets = usize::try_from(attributes.integer("n_targets").unwrap_or(1)).unwrap_or(0);
        let base = attributes.floats("base_values");
        attributes.require(targets > 0 && [0, targets].contains(&base.len()), "targets")?;

        let forest = Forest::read(attributes, "target", targets)?;
        let divisor = match attributes.text("aggregate_function").unwrap_or("SUM") {
            "SUM" => 1.0,
            "AVERAGE" => forest.roots.len() as f64,
            other => return Err(attributes.unsupported(&format!("the aggregate {other}"))),
        };
        Ok(Self { forest, targets, divisor, base, transform: Transform::read(attributes)? })
    }
}

impl MlOperator for TreeRegressor {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let scores = Table::only(inputs)?.map_rows(self.targets, |row, sums| {
            self.forest.add_votes(row, sums)?;
            for (target, sum) in sums.iter_mut().enumerate() {
                *sum = *sum / self.divisor + self.base.get(target).unwrap_or(&0.0);
            }
            Ok(())
        })?;
        Ok(vec![self.transform.apply(scores)])
    }
}

pub(super) struct TreeClassifier {
    forest: Forest,
    classes: Classes,
    base: Vec<f64>,
    /// Set if there are two classes, and the leaves score only the second. The two scores have this sum.
    binary_total: Option<f64>,
}

impl TreeClassifier {
    pub(super) fn read(attributes: Attributes<'_>, texts: &mut TextCodes) -> Result<Self> {
        let classes = Classes::read(attributes, "classlabels_int64s", texts)?;
        let forest = Forest::read(attributes, "class", classes.count())?;
        let base = attributes.floats("base_values");

        let scored: HashSet<&i64> = attributes.integers("class_ids").iter().collect();
        let mut binary_total = None;
        if classes.count() == 2 && scored.len() == 1 {
            // A forest scores with a probability, and boosting with a logit.
            let are_probabilities = classes.transform == Transform::None
                && attributes.floats("class_weights").iter().all(|weight| *weight >= 0.0);
            binary_total = Some(if are_probabilities { 1.0 } else { 0.0 });
        }
        attributes
            .require(binary_total.is_some() || [0, classes.count()].contains(&base.len()), "base values")?;
        Ok(Self { forest, classes, base, binary_total })
    }
}

impl MlOperator for TreeClassifier {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let scores = Table::only(inputs)?.map_rows(self.classes.count(), |row, sums| {
            self.forest.add_votes(row, sums)?;
            match self.binary_total {
                Some(total) => {
                    // Exporters file the weights under either class.
                    let score = sums[0] + sums[1] + self.base.last().unwrap_or(&0.0);
                    sums.copy_from_slice(&[total - score, score]);
                }
                None => sums.iter_mut().zip(&self.base).for_each(|(sum, base)| *sum += base),
            }
            Ok(())
        })?;
        Ok(self.classes.outputs(scores))
    }
}
