//! What a stage can read from the stages and blocks around it, and the config that follows from that.

use kailash_core::{Map, Result, Text};

use super::{
    definition::{Definition, StageDefinition, StageRole},
    graph::Port,
};
use crate::{limit_error, ports::InputFamily, record};

/// The maximum number of blocks and calls around a stage.
const MAX_NESTING: usize = 16;

/// What a finished stage makes available to later ones under a stage id.
#[derive(Clone)]
pub(super) struct Binding {
    pub(super) id: Text,
    /// `Skip` means that the port may list the stage, and `Iteration` that it holds `ID_iter_N`.
    pub(super) family: InputFamily,
    pub(super) port: Port,
}

/// A compiled stage.
pub(super) struct CompiledStage {
    pub(super) control: Port,
    pub(super) bindings: Vec<Binding>,
}

/// Everything around a stage that determines its connections.
#[derive(Clone)]
pub(super) struct Surroundings<'d> {
    pub(super) pipeline: &'d Definition,
    /// The start of the node ids, which names the calling stages.
    pub(super) prefix: String,
    pub(super) input: Port,
    /// Later bindings hide earlier ones.
    pub(super) bindings: Vec<Binding>,
    /// The items of the loops whose variables `context` has.
    pub(super) loops: Vec<Port>,
    /// The item of the innermost loop.
    pub(super) item: Option<Port>,
    pub(super) deadline: Option<Port>,
    /// The id of the innermost retry cycle inside the innermost loop.
    pub(super) cycle: Option<Text>,
    /// How often the retries around the stage can run it.
    pub(super) attempts: u64,
    /// Whether an enclosing stage handles failures.
    pub(super) guarded: bool,
    pub(super) depth: usize,
}

impl Surroundings<'_> {
    /// Returns the id of the node for stage `id`. It has no dots, which separate a node from its port.
    pub(super) fn node_id(&self, id: &str) -> String {
        let is_plain = |character: char| character.is_alphanumeric() || matches!(character, '_' | '-');
        format!("{}{}", self.prefix, id.replace(|character| !is_plain(character), "_"))
    }

    /// Returns the surroundings of the stages inside a block.
    pub(super) fn inner(&self) -> Result<Self> {
        if self.depth >= MAX_NESTING {
            return Err(limit_error(format!(
                "blocks and subpipelines are nested more than {MAX_NESTING} deep"
            )));
        }
        Ok(Self { depth: self.depth + 1, ..self.clone() })
    }

    /// Returns the binding that a template reads as `upstream.ID`.
    pub(super) fn find(&self, id: &str) -> Option<&Binding> {
        let find = |id: &str, families: &[InputFamily]| {
            self.bindings.iter().rfind(|binding| binding.id == id && families.contains(&binding.family))
        };
        find(id, &[InputFamily::Upstream, InputFamily::Item])
            .or_else(|| find(iterated_stage(id)?, &[InputFamily::Iteration]))
    }

    /// Returns the outputs of the conditionals and routers that may skip stage `id`.
    pub(super) fn deciders<'s>(&'s self, id: &'s Text) -> impl Iterator<Item = &'s Port> {
        let decides = move |binding: &&Binding| binding.family == InputFamily::Skip && binding.id == *id;
        self.bindings.iter().filter(decides).map(|binding| &binding.port)
    }
}

/// Returns `STAGE` of `STAGE_iter_N`.
pub(super) fn iterated_stage(id: &str) -> Option<&str> {
    id.rsplit_once("_iter_").filter(|(_, index)| index.parse::<u32>().is_ok()).map(|(stage, _)| stage)
}

/// Returns whether the stage at `position` is a `return` or contains one.
pub(super) fn may_return(pipeline: &Definition, position: usize) -> bool {
    let mut group = pipeline.structure.descendants[position].iter().copied().chain([position]);
    group.any(|stage| matches!(pipeline.stages[stage].role, StageRole::Return))
}

/// Returns the config fields of the node that resolves the settings of `stage`.
pub(super) fn stage_config(stage: &StageDefinition, around: &Surroundings<'_>) -> Map {
    let mut config = Map::new();
    // A branch names the stage by its id, which the id of the node may not be.
    if around.deciders(&stage.id).next().is_some() {
        config.insert("stage", stage.id.clone());
    }
    insert_map(&mut config, "settings", stage.settings.clone());
    if stage.reads.context {
        let Definition { name, version, .. } = around.pipeline;
        let version = version.clone().unwrap_or_else(|| "1.0.0".into());
        config.insert(
            "context",
            record([("pipeline_id", name.clone().into()), ("pipeline_version", version.into())]),
        );
    }
    if let Some(limit) = stage.timeout_ms {
        config.insert("timeout_ms", limit);
    }
    config
}

/// Sets `field` of `config`, unless `map` is empty.
pub(super) fn insert_map(config: &mut Map, field: &str, map: Map) {
    if !map.is_empty() {
        config.insert(field, map);
    }
}
