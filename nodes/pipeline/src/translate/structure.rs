//! Derives the blocks of a pipeline, and the order of the stages outside them.
//!
//! FlowMason runs a pipeline in *waves*: all stages whose `depends_on` has finished, then the next ones. A stage can
//! read every stage of an earlier wave, so the waves decide which references resolve. At run time a stage waits only
//! for the stages that it depends on or reads.

use std::collections::{BTreeSet, HashMap};

use kailash_core::{Error, Result, Text, nearest};

use super::{
    definition::{StageDefinition, StageRole},
    invalid,
};
use crate::{component::PipelineDialect, limit_error};

/// The maximum number of entries in all `depends_on`, branches and blocks of a pipeline.
const MAX_LINKS: usize = 10_000;

/// For each stage, a set of other stages. A stage is its position in the definition.
type Relation = Vec<BTreeSet<usize>>;

/// The blocks and the order of a pipeline.
pub(super) struct Structure {
    /// For each stage, the stages that it runs: one list for a loop, and three for a `trycatch`.
    pub(super) members: Vec<Vec<Vec<usize>>>,
    /// For each stage, the stages inside it at any depth.
    pub(super) descendants: Relation,
    /// The stages outside all blocks, by wave.
    pub(super) waves: Vec<Vec<usize>>,
    /// For each of those, the others that must finish first.
    pub(super) dependencies: Relation,
}

impl Structure {
    pub(super) fn new(
        stages: &[StageDefinition],
        dialect: PipelineDialect,
        warnings: &mut Vec<String>,
    ) -> Result<Self> {
        let index = StageIndex::new(stages)?;
        let declared = index.declared_dependencies()?;
        let order = sort(&declared, stages)?;
        let branches: Vec<Vec<usize>> = stages
            .iter()
            .map(|stage| match &stage.role {
                StageRole::Branch(ids) => index.resolve(stage, ids, warnings),
                _ => Vec::new(),
            })
            .collect();
        let (members, descendants) = index.blocks(&branches, warnings)?;
        if dialect == PipelineDialect::Edge {
            // Its stages run in the order of the list, and each can read all earlier ones.
            let waves = order.into_iter().map(|stage| vec![stage]).collect();
            return Ok(Self { members, descendants, waves, dependencies: declared });
        }
        let mut structure = Self { members, descendants, waves: Vec::new(), dependencies: Vec::new() };
        structure.arrange(stages, &declared, &branches, warnings)?;
        Ok(structure)
    }

    /// Sets the dependencies and the waves, in which a block stands for all stages inside it.
    fn arrange(
        &mut self,
        stages: &[StageDefinition],
        declared: &Relation,
        branches: &[Vec<usize>],
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let inner: BTreeSet<usize> = self.descendants.iter().flatten().copied().collect();
        let outer: Vec<usize> = (0..stages.len()).filter(|stage| !inner.contains(stage)).collect();
        let group = |block: usize| self.descendants[block].iter().copied().chain([block]);
        let mut owners: Vec<Vec<usize>> = vec![Vec::new(); stages.len()];
        for block in &outer {
            group(*block).for_each(|stage| owners[stage].push(*block));
        }
        if owners.iter().map(Vec::len).sum::<usize>() > MAX_LINKS {
            return Err(too_many_links());
        }
        // The blocks that stand for those of `others` that are outside `block`.
        let outside = |block: usize, others: &mut dyn Iterator<Item = usize>| -> BTreeSet<usize> {
            let others: BTreeSet<usize> = others.filter(|other| !owners[*other].contains(&block)).collect();
            others.into_iter().flat_map(|other| owners[other].iter().copied()).collect()
        };
        let mut dependencies: Relation = vec![BTreeSet::new(); stages.len()];
        for block in &outer {
            dependencies[*block] = outside(*block, &mut declared[*block].iter().copied());
        }
        check_links(&dependencies)?;
        sort(&dependencies, stages)?;
        // A block also waits for what its stages depend on, unless that waits for the block.
        for block in outer.iter().copied().filter(|block| !self.descendants[*block].is_empty()) {
            let needed = outside(block, &mut group(block).flat_map(|stage| declared[stage].iter().copied()));
            if !needed.is_subset(&dependencies[block]) {
                let later = dependents(&dependencies, block);
                dependencies[block].extend(needed.difference(&later));
                check_links(&dependencies)?;
            }
        }
        let waves = wave_numbers(&dependencies, stages)?;
        for block in outer.iter().copied() {
            let targets = outside(block, &mut group(block).flat_map(|stage| branches[stage].iter().copied()));
            if targets.is_empty() {
                continue;
            }
            check_links(&dependencies)?;
            let earlier = reachable(&dependencies, block);
            for target in targets {
                if waves[target] >= waves[block] && !earlier.contains(&target) {
                    dependencies[target].insert(block);
                } else {
                    let target = &stages[target].id;
                    let branch = &stages[block].id;
                    warnings.push(format!(
                        "stage `{target}` runs before `{branch}`, which therefore cannot skip it"
                    ));
                }
            }
        }
        let waves = wave_numbers(&dependencies, stages)?;
        self.waves = vec![Vec::new(); outer.iter().map(|stage| waves[*stage] + 1).max().unwrap_or_default()];
        for stage in outer {
            self.waves[waves[stage]].push(stage);
        }
        self.dependencies = dependencies;
        Ok(())
    }
}

/// The stages of a pipeline by id.
struct StageIndex<'d> {
    stages: &'d [StageDefinition],
    positions: HashMap<&'d str, usize>,
}

impl<'d> StageIndex<'d> {
    fn new(stages: &'d [StageDefinition]) -> Result<Self> {
        let mut positions = HashMap::new();
        let mut links = 0;
        for (position, stage) in stages.iter().enumerate() {
            if positions.insert(stage.id.as_str(), position).is_some() {
                return Err(stage.locate(&invalid("another stage has the same id")));
            }
            links += stage.depends_on.len();
            links += match &stage.role {
                StageRole::Branch(ids) | StageRole::Loop(ids) => ids.len(),
                StageRole::Try(lists) => lists.iter().map(Vec::len).sum(),
                _ => 0,
            };
        }
        if links > MAX_LINKS { Err(too_many_links()) } else { Ok(Self { stages, positions }) }
    }

    fn declared_dependencies(&self) -> Result<Relation> {
        let find = |stage: &StageDefinition, id: &Text| {
            self.positions.get(id.as_str()).copied().ok_or_else(|| {
                let hint = match nearest(id, self.stages.iter().map(|stage| stage.id.as_str())) {
                    Some(similar) => format!("did you mean `{similar}`?"),
                    None => "add that stage, or remove it from `depends_on`".to_owned(),
                };
                let message = format!("`depends_on` names `{id}`, which is not a stage");
                stage.locate(&Error::invalid("pipeline.dependency", message).with_hint(hint))
            })
        };
        self.stages.iter().map(|stage| stage.depends_on.iter().map(|id| find(stage, id)).collect()).collect()
    }

    /// Returns the positions of the stages that `owner` lists. As in FlowMason, unknown ids are ignored.
    fn resolve(&self, owner: &StageDefinition, ids: &[Text], warnings: &mut Vec<String>) -> Vec<usize> {
        let position = |id: &Text| {
            let position = self.positions.get(id.as_str()).copied();
            if position.is_none() {
                warnings.push(format!("stage `{}` lists `{id}`, which is not a stage", owner.id));
            }
            position
        };
        ids.iter().filter_map(position).collect()
    }

    /// Returns the members and the descendants of each stage.
    fn blocks(
        &self,
        branches: &[Vec<usize>],
        warnings: &mut Vec<String>,
    ) -> Result<(Vec<Vec<Vec<usize>>>, Relation)> {
        let lists = |stage: &StageDefinition| match &stage.role {
            StageRole::Loop(ids) => vec![self.resolve(stage, ids, warnings)],
            StageRole::Try(lists) => lists.iter().map(|ids| self.resolve(stage, ids, warnings)).collect(),
            _ => Vec::new(),
        };
        let mut members: Vec<Vec<Vec<usize>>> = self.stages.iter().map(lists).collect();
        self.adopt_branches(&mut members, branches);
        let listed: Relation =
            members.iter().map(|lists| lists.iter().flatten().copied().collect()).collect();
        sort(&listed, self.stages)?;
        let descendants: Relation = (0..listed.len()).map(|block| reachable(&listed, block)).collect();
        // A stage that an inner block lists too belongs to the inner block.
        for (lists, listed) in members.iter_mut().zip(&listed) {
            for list in lists {
                list.retain(|stage| !listed.iter().any(|other| descendants[*other].contains(stage)));
            }
        }
        Ok((members, descendants))
    }

    /// Moves the branches of a conditional or router in a loop into that loop, unless a block lists them already.
    fn adopt_branches(&self, members: &mut [Vec<Vec<usize>>], branches: &[Vec<usize>]) {
        let mut claimed: BTreeSet<usize> = members.iter().flatten().flatten().copied().collect();
        for (block, lists) in members.iter_mut().enumerate() {
            let (StageRole::Loop(_), [list]) = (&self.stages[block].role, lists.as_mut_slice()) else {
                continue;
            };
            let mut next = 0;
            while let Some(stage) = list.get(next).copied() {
                next += 1;
                let adopted = branches[stage]
                    .iter()
                    .copied()
                    .filter(|target| *target != block && claimed.insert(*target));
                let adopted: Vec<usize> = adopted.collect();
                list.splice(next..next, adopted);
            }
        }
    }
}

/// Returns all stages in the order of the definition, except that each follows those that `before` lists for it.
fn sort(before: &Relation, stages: &[StageDefinition]) -> Result<Vec<usize>> {
    let mut is_visited = vec![false; before.len()];
    let mut is_sorted = vec![false; before.len()];
    let mut order = Vec::with_capacity(before.len());
    for root in 0..before.len() {
        if std::mem::replace(&mut is_visited[root], true) {
            continue;
        }
        let mut path = vec![(root, before[root].iter())];
        while let Some((stage, pending)) = path.last_mut() {
            let Some(&next) = pending.next() else {
                is_sorted[*stage] = true;
                order.push(*stage);
                path.pop();
                continue;
            };
            if !std::mem::replace(&mut is_visited[next], true) {
                path.push((next, before[next].iter()));
            } else if !is_sorted[next] {
                let cycle =
                    path.iter().map(|(stage, _)| *stage).skip_while(|stage| *stage != next).chain([next]);
                let ids: Vec<&str> = cycle.map(|stage| stages[stage].id.as_str()).collect();
                let error = Error::invalid(
                    "pipeline.cycle",
                    format!("circular dependency detected: {}", ids.join(" -> ")),
                );
                return Err(stages[next]
                    .locate(&error.with_hint("a stage cannot depend on itself or contain itself")));
            }
        }
    }
    Ok(order)
}

fn wave_numbers(dependencies: &Relation, stages: &[StageDefinition]) -> Result<Vec<usize>> {
    let mut waves = vec![0; dependencies.len()];
    for stage in sort(dependencies, stages)? {
        waves[stage] =
            dependencies[stage].iter().map(|earlier| waves[*earlier] + 1).max().unwrap_or_default();
    }
    Ok(waves)
}

/// Returns the stages to which `relation` leads from `start` in one or more steps.
fn reachable(relation: &Relation, start: usize) -> BTreeSet<usize> {
    let mut is_reached = vec![false; relation.len()];
    let mut pending = vec![start];
    while let Some(stage) = pending.pop() {
        pending
            .extend(relation[stage].iter().filter(|next| !std::mem::replace(&mut is_reached[**next], true)));
    }
    (0..relation.len()).filter(|stage| is_reached[*stage]).collect()
}

/// Returns the stages that wait for `stage`, directly or through others.
fn dependents(dependencies: &Relation, stage: usize) -> BTreeSet<usize> {
    let mut reversed: Relation = vec![BTreeSet::new(); dependencies.len()];
    for (later, earlier) in dependencies.iter().enumerate() {
        for earlier in earlier {
            reversed[*earlier].insert(later);
        }
    }
    reachable(&reversed, stage)
}

/// Checks the limit again, because a link to a stage that several blocks share is a link to each of them.
fn check_links(dependencies: &Relation) -> Result<()> {
    if dependencies.iter().map(BTreeSet::len).sum::<usize>() > MAX_LINKS {
        Err(too_many_links())
    } else {
        Ok(())
    }
}

fn too_many_links() -> Error {
    limit_error(format!("the stages of the pipeline name other stages more than {MAX_LINKS} times"))
}
