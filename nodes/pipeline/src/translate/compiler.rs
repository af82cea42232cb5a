//! Compiles the stages of a pipeline to nodes, and connects each to the values that it reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use kailash_core::{Map, Result, Text, Value, to_value, workflow::Document};

use super::{
    definition::{Definition, StageDefinition, StageReads, StageRole},
    graph::{GraphBuilder, Port},
    inheritance::{PipelineLoader, PipelineRef},
    surroundings::{Binding, CompiledStage, Surroundings, insert_map, may_return, stage_config},
};
use crate::{
    END_NODE, INPUT, OUTPUT, START_NODE,
    component::PipelineDialect,
    control::ControlStep,
    ports::{self, InputFamily},
    record,
    secrets::{SECRET_VARIABLES, is_url_variable},
};

/// The maximum number of warnings that a document carries.
const MAX_WARNINGS: usize = 50;

/// The state of one translation.
pub(super) struct Compiler<'s> {
    pub(super) graph: GraphBuilder,
    pub(super) loader: PipelineLoader<'s>,
    pub(super) definitions: BTreeMap<PipelineRef, Rc<Definition>>,
    /// The pipelines that are being compiled for a call, the outermost first.
    pub(super) calls: Vec<PipelineRef>,
    warnings: BTreeSet<String>,
    env: BTreeSet<Text>,
    /// Those of `env` that are secrets, or URLs that may contain one.
    secret_variables: BTreeSet<Text>,
}

impl<'s> Compiler<'s> {
    pub(super) fn new(loader: PipelineLoader<'s>) -> Self {
        Self {
            graph: GraphBuilder::default(),
            loader,
            definitions: BTreeMap::new(),
            calls: Vec::new(),
            warnings: BTreeSet::new(),
            env: BTreeSet::new(),
            secret_variables: BTreeSet::new(),
        }
    }

    pub(super) fn warn(&mut self, message: String) {
        if self.warnings.len() < MAX_WARNINGS {
            self.warnings.insert(message);
        }
    }

    /// Compiles the outermost pipeline.
    pub(super) fn compile(mut self, pipeline: &Definition) -> Result<Document> {
        let mut settings = self.schema_settings(pipeline, pipeline.input_schema.as_ref())?;
        let start = self.add_control(START_NODE, ControlStep::Start, Map::new(), false)?;
        let around = Surroundings {
            pipeline,
            prefix: String::new(),
            input: self.graph.port(&start, OUTPUT),
            bindings: Vec::new(),
            loops: Vec::new(),
            item: None,
            deadline: None,
            cycle: None,
            attempts: 1,
            guarded: false,
            depth: 0,
        };
        self.compile_pipeline(around, &self.graph.port(&start, ports::CONTROL), END_NODE)?;
        for warning in std::mem::take(&mut self.loader.warnings) {
            self.warn(warning);
        }
        let env: Vec<Value> = self.env.into_iter().map(Value::from).collect();
        let warnings: Vec<Value> = self.warnings.into_iter().map(Value::from).collect();
        for (name, list) in
            [("env", env), ("warnings", warnings)].into_iter().filter(|(_, list)| !list.is_empty())
        {
            settings.insert(name, list);
        }
        let mut document = self.graph.finish();
        if let Some(start) = document.nodes.first_mut() {
            insert_map(&mut start.config, "settings", settings);
        }
        Ok(document)
    }

    /// Returns the settings of a `start` or `end` step that checks `schema`.
    pub(super) fn schema_settings(&mut self, pipeline: &Definition, schema: Option<&Value>) -> Result<Map> {
        let Some(schema) = schema else { return Ok(Map::new()) };
        self.graph.charge(schema.to_json()?.len())?;
        Ok(record([("schema", schema.clone()), ("strict", pipeline.strict_schemas.into())]))
    }

    /// Compiles the stages of a pipeline that starts after `entry`, and returns its last node.
    pub(super) fn compile_pipeline(
        &mut self,
        mut around: Surroundings<'_>,
        entry: &Port,
        end_id: &str,
    ) -> Result<Text> {
        let Definition { stages, structure, warnings, .. } = around.pipeline;
        for warning in warnings.iter().take(MAX_WARNINGS) {
            self.warn(warning.clone());
        }
        let mut controls: BTreeMap<usize, Port> = BTreeMap::new();
        // The stage outside all blocks that each id belongs to, and the stages that no other one follows yet.
        let mut owners = BTreeMap::<Text, usize>::new();
        let mut last = BTreeSet::new();
        // A `return` ends all later waves, whether or not they depend on it.
        let mut returns: Vec<usize> = Vec::new();
        for wave in &structure.waves {
            let mut finished = Vec::new();
            for &position in wave {
                let read = stages[position].reads.stages.iter().filter_map(|id| owners.get(id));
                let before: BTreeSet<usize> =
                    structure.dependencies[position].iter().chain(&returns).chain(read).copied().collect();
                let mut after: Vec<Port> =
                    before.iter().filter_map(|stage| controls.get(stage)).cloned().collect();
                if after.is_empty() {
                    after.push(entry.clone());
                }
                last.retain(|stage| !before.contains(stage));
                last.insert(position);
                finished.push((position, self.compile_stage(position, &around, &after)?));
            }
            for (position, CompiledStage { control, bindings }) in finished {
                let records = bindings.iter().filter(|binding| binding.family == InputFamily::Upstream);
                owners.extend(records.map(|binding| (binding.id.clone(), position)));
                controls.insert(position, control);
                around.bindings.extend(bindings);
            }
            let returning: Vec<usize> =
                wave.iter().copied().filter(|stage| may_return(around.pipeline, *stage)).collect();
            if !returning.is_empty() {
                returns = returning;
            }
        }
        let mut after: Vec<Port> = last.iter().filter_map(|stage| controls.get(stage)).cloned().collect();
        if after.is_empty() {
            after.push(entry.clone());
        }
        self.compile_end(&around, &after, end_id)
    }

    fn compile_end(&mut self, around: &Surroundings<'_>, after: &[Port], id: &str) -> Result<Text> {
        let pipeline = around.pipeline;
        let named = pipeline.output_stage.as_ref().filter(|id| around.find(id).is_some());
        if let (Some(id), None) = (&pipeline.output_stage, named) {
            self.warn(format!(
                "`output_stage_id` names `{id}`, which is not a stage: the last stage is the output"
            ));
        }
        let last = match pipeline.dialect {
            PipelineDialect::Edge => pipeline.stages.last(),
            PipelineDialect::Studio => pipeline
                .structure
                .waves
                .last()
                .and_then(|wave| wave.last())
                .map(|stage| &pipeline.stages[*stage]),
        };
        let output = named.or(last.map(|stage| &stage.id));
        let mut config: Map = output.map(|id| (Text::from("stage"), id.clone().into())).into_iter().collect();
        insert_map(&mut config, "settings", self.schema_settings(pipeline, pipeline.output_schema.as_ref())?);
        let end = self.add_control(id, ControlStep::End, config, around.guarded)?;
        self.connect_all(InputFamily::After, after, &end)?;
        match output {
            Some(id) => drop(self.connect_record(id, around, &end)?),
            None => self.graph.connect(&around.input, &end, INPUT)?,
        }
        Ok(end)
    }

    /// Compiles `members` to run one after another, starting after `control`. Adds their bindings to `around`, and
    /// returns the last `control`.
    pub(super) fn compile_sequence(
        &mut self,
        members: &[usize],
        around: &mut Surroundings<'_>,
        mut control: Option<Port>,
    ) -> Result<Option<Port>> {
        for member in members {
            let compiled = self.compile_stage(*member, around, control.as_slice())?;
            around.bindings.extend(compiled.bindings);
            control = Some(compiled.control);
        }
        Ok(control)
    }

    fn compile_stage(
        &mut self,
        position: usize,
        around: &Surroundings<'_>,
        after: &[Port],
    ) -> Result<CompiledStage> {
        let stage = &around.pipeline.stages[position];
        self.graph.charge(stage.bytes)?;
        let urls = stage.reads.env.iter().filter(|name| is_url_variable(name));
        self.secret_variables.extend(stage.reads.secrets.iter().chain(urls).cloned());
        match &stage.role {
            StageRole::Loop(listed) => self.compile_loop(position, listed, around, after),
            StageRole::Try(_) => self.compile_try(position, around, after),
            StageRole::Call(target) | StageRole::Composition(target, _) => {
                self.compile_call(stage, target, around, after).map_err(|error| stage.locate(&error))
            }
            StageRole::Leaf | StageRole::Branch(_) | StageRole::Return => {
                self.compile_leaf(stage, around, after)
            }
        }
    }

    fn compile_leaf(
        &mut self,
        stage: &StageDefinition,
        around: &Surroundings<'_>,
        after: &[Port],
    ) -> Result<CompiledStage> {
        let mut config = record([("component", stage.component.clone().into())]);
        if around.pipeline.dialect == PipelineDialect::Edge {
            config.insert("dialect", to_value(&PipelineDialect::Edge)?);
        }
        config.extend(stage_config(stage, around));
        insert_map(&mut config, "inputs", stage.inputs.clone());
        insert_map(&mut config, "llm_settings", stage.llm_settings.clone());
        if around.guarded {
            config.insert("guarded", true);
        }
        let node = self.add_node(&around.node_id(&stage.id), "PipelineStage", config)?;
        self.connect_stage(stage, around, after, &node)?;
        let mut compiled = self.finished(stage, &node);
        if let StageRole::Branch(targets) = &stage.role {
            let port = self.graph.port(&node, ports::SKIP);
            let bind = |id: &Text| Binding { id: id.clone(), family: InputFamily::Skip, port: port.clone() };
            compiled.bindings.extend(targets.iter().collect::<BTreeSet<_>>().into_iter().map(bind));
        }
        Ok(compiled)
    }

    /// Returns `stage` as compiled, with `node` as the node that outputs its record.
    pub(super) fn finished(&self, stage: &StageDefinition, node: &Text) -> CompiledStage {
        let port = self.graph.port(node, OUTPUT);
        let bindings = vec![Binding { id: stage.id.clone(), family: InputFamily::Upstream, port }];
        CompiledStage { control: self.graph.port(node, ports::CONTROL), bindings }
    }

    pub(super) fn add_control(
        &mut self,
        id: &str,
        step: ControlStep,
        fields: Map,
        guarded: bool,
    ) -> Result<Text> {
        let mut config = record([("step", to_value(&step)?)]);
        config.extend(fields);
        if guarded {
            config.insert("guarded", true);
        }
        self.add_node(id, "PipelineControl", config)
    }

    /// Adds a node that knows the secret variables of its stage and of those before it.
    fn add_node(&mut self, id: &str, type_name: &'static str, mut config: Map) -> Result<Text> {
        if !self.secret_variables.is_empty() {
            self.graph
                .charge(self.secret_variables.iter().map(|name| name.len() + size_of::<Value>()).sum())?;
            let mut context = config.get("context").and_then(Value::as_map).cloned().unwrap_or_default();
            context.insert(
                SECRET_VARIABLES,
                self.secret_variables.iter().cloned().map(Value::from).collect::<Value>(),
            );
            config.insert("context", context);
        }
        self.graph.add(id, type_name, config)
    }

    /// Connects the node that resolves the settings of `stage` to everything that it needs.
    pub(super) fn connect_stage(
        &mut self,
        stage: &StageDefinition,
        around: &Surroundings<'_>,
        after: &[Port],
        node: &Text,
    ) -> Result<()> {
        let StageReads { input, context, all_stages, stages, env, .. } = &stage.reads;
        self.env.extend(env.iter().cloned());
        self.connect_all(InputFamily::After, after, node)?;
        self.connect_all(InputFamily::Skip, around.deciders(&stage.id), node)?;
        self.connect_all(InputFamily::Loop, around.loops.iter().filter(|_| *context), node)?;
        if *input {
            self.graph.connect(&around.input, node, INPUT)?;
        }
        if let Some(deadline) = &around.deadline {
            self.graph.connect(deadline, node, ports::DEADLINE)?;
        }
        let all = around.bindings.iter().filter(|_| *all_stages).map(|binding| &binding.id);
        for id in stages.iter().chain(all).collect::<BTreeSet<_>>() {
            if !self.connect_record(id, around, node)? && stages.contains(id) {
                self.warn(format!(
                    "stage `{}` reads `{id}`, which does not run before it: check `depends_on`",
                    stage.id
                ));
            }
        }
        Ok(())
    }

    /// Passes the record of stage `id` to `node`. Returns whether that stage runs earlier.
    pub(super) fn connect_record(
        &mut self,
        id: &str,
        around: &Surroundings<'_>,
        node: &Text,
    ) -> Result<bool> {
        let Some(binding) = around.find(id) else { return Ok(false) };
        self.graph.connect(&binding.port, node, &binding.family.input(id)).map(|()| true)
    }

    pub(super) fn connect_all<'p>(
        &mut self,
        family: InputFamily,
        sources: impl IntoIterator<Item = &'p Port>,
        node: &Text,
    ) -> Result<()> {
        sources
            .into_iter()
            .enumerate()
            .try_for_each(|(number, port)| self.graph.connect(port, node, &family.input(number)))
    }
}
