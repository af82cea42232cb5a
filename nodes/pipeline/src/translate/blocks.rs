//! Compiles the stages that run other stages: `foreach`, `trycatch`, `subpipeline` and compositions.

use std::{collections::BTreeSet, rc::Rc};

use kailash_core::{Error, Map, Result, Text, value};

use super::{
    compiler::Compiler,
    definition::{Definition, StageDefinition, StageRole},
    graph::Port,
    inheritance::PipelineRef,
    surroundings::{
        Binding, CompiledStage, Surroundings, insert_map, iterated_stage, may_return, stage_config,
    },
    within,
};
use crate::{
    INPUT, OUTPUT,
    components::Fields,
    control::{ControlStep, MAX_RETRIES},
    limit_error,
    ports::{self, InputFamily},
    record,
};

/// The maximum of `max_parallel`. Larger values count as this one.
const MAX_PARALLEL: i64 = 1000;
/// The maximum number of attempts at a stage under nested `trycatch` stages.
const MAX_ATTEMPTS: u64 = 1000;

impl Compiler<'_> {
    /// Adds the node that opens the block of `stage`, and returns it with the surroundings inside.
    fn open_block<'d>(
        &mut self,
        stage: &StageDefinition,
        step: ControlStep,
        around: &Surroundings<'d>,
        after: &[Port],
    ) -> Result<(Text, Surroundings<'d>)> {
        let mut inner = around.inner()?;
        let id = format!("{}:open", around.node_id(&stage.id));
        let open = self.add_control(&id, step, stage_config(stage, around), around.guarded)?;
        self.connect_stage(stage, around, after, &open)?;
        if stage.timeout_ms.is_some() || matches!(stage.role, StageRole::Call(_)) {
            inner.deadline = Some(self.graph.port(&open, ports::DEADLINE));
        }
        Ok((open, inner))
    }

    /// Adds a later step of the block that `open` opens.
    fn add_step(
        &mut self,
        id: &str,
        step: ControlStep,
        settings: Map,
        open: &Text,
        guarded: bool,
    ) -> Result<Text> {
        let mut config = Map::new();
        insert_map(&mut config, "settings", settings);
        let node = self.add_control(id, step, config, guarded)?;
        self.graph.connect(&self.graph.port(open, OUTPUT), &node, ports::STATE)?;
        Ok(node)
    }

    pub(super) fn compile_loop(
        &mut self,
        position: usize,
        listed: &[Text],
        around: &Surroundings<'_>,
        after: &[Port],
    ) -> Result<CompiledStage> {
        let Definition { stages, structure, output_stage, .. } = around.pipeline;
        let stage = &stages[position];
        let members = structure.members[position].concat();
        let id = around.node_id(&stage.id);
        let (open, mut inner) = self.open_block(stage, ControlStep::OpenLoop, around, after)?;
        if let Some(item) = &around.item {
            self.graph.connect(item, &open, ports::ITEM)?;
        }
        let read = stages.iter().flat_map(|stage| &stage.reads.stages).chain(output_stage);
        let iterated: BTreeSet<&str> = read.filter_map(|id| iterated_stage(id)).collect();
        let member_ids = || members.iter().map(|member| &stages[*member].id);
        let kept: Vec<&Text> = member_ids().filter(|id| iterated.contains(id.as_str())).collect();
        let mut each = None;
        if let Some(result) = listed.iter().rfind(|id| member_ids().any(|member| member == *id)) {
            let breaks = stage
                .fixed("break_on_error", |settings| Fields::new(settings).or::<bool>("break_on_error", true));
            // Otherwise a failed stage fails the run directly, or its item is left out.
            let may_break =
                may_return(around.pipeline, position) || breaks.is_none_or(|breaks| breaks && around.guarded);
            let state = self.graph.port(&open, OUTPUT);
            let item = self.graph.open_loop();
            inner.bindings.push(Binding {
                id: stage.id.clone(),
                family: InputFamily::Item,
                port: item.clone(),
            });
            inner.loops.push(item.clone());
            inner.item = Some(item.clone());
            inner.cycle = None;
            inner.guarded = may_break || breaks == Some(false);
            let control = self.compile_sequence(&members, &mut inner, None)?;
            let mut config = record([("stage", result.clone().into())]);
            if !kept.is_empty() {
                config.insert("settings", value!({"keeps_records": true}));
            }
            let end = self.add_control(&format!("{id}:item"), ControlStep::EndItem, config, false)?;
            self.connect_all(InputFamily::After, &control, &end)?;
            self.graph.connect(&state, &end, ports::STATE)?;
            self.graph.connect(&item, &end, ports::ITEM)?;
            for id in kept.iter().copied().chain([result]).collect::<BTreeSet<_>>() {
                self.connect_record(id, &inner, &end)?;
            }
            let concurrency = self.concurrency(stage);
            let node = self.graph.close_loop(&format!("{id}:items"), &end, concurrency, may_break)?;
            self.graph.connect(&self.graph.port(&open, ports::DATA), &node, "items")?;
            each = Some((node, may_break));
        }
        let close = self.add_step(&id, ControlStep::CloseLoop, Map::new(), &open, around.guarded)?;
        if let Some((each, may_break)) = each {
            self.graph.connect(&self.graph.port(&each, ports::RESULTS), &close, ports::RESULTS)?;
            if may_break {
                self.graph.connect(&self.graph.port(&each, ports::ERROR), &close, ports::ERROR)?;
            }
        }
        let mut compiled = self.finished(stage, &close);
        let bind = |id: &Text, family, output| Binding {
            id: id.clone(),
            family,
            port: self.graph.port(&close, output),
        };
        let inside = structure.descendants[position].iter().map(|member| &stages[*member].id);
        compiled.bindings.extend(inside.map(|id| bind(id, InputFamily::Upstream, ports::SKIPPED)));
        compiled
            .bindings
            .extend(kept.into_iter().map(|id| bind(id, InputFamily::Iteration, ports::ITERATIONS)));
        Ok(compiled)
    }

    /// Returns how many items of a loop run at a time.
    fn concurrency(&mut self, stage: &StageDefinition) -> i64 {
        let is_parallel =
            stage.fixed("parallel", |settings| Fields::new(settings).or::<bool>("parallel", false));
        let max = stage.fixed("max_parallel", |settings| Fields::new(settings).or::<i64>("max_parallel", 5));
        match (is_parallel, max) {
            (Some(false), _) => 1,
            (Some(true), Some(max)) => max.clamp(1, MAX_PARALLEL),
            _ => {
                let id = &stage.id;
                self.warn(format!(
                    "stage `{id}` runs one item at a time: `parallel` and `max_parallel` need fixed values"
                ));
                1
            }
        }
    }

    pub(super) fn compile_try(
        &mut self,
        position: usize,
        around: &Surroundings<'_>,
        after: &[Port],
    ) -> Result<CompiledStage> {
        let stage = &around.pipeline.stages[position];
        let [tried, caught, finally] = around.pipeline.structure.members[position].as_slice() else {
            return Err(Error::internal("a trycatch does not have three lists of stages"));
        };
        let id = around.node_id(&stage.id);
        let retries =
            stage.fixed("max_retries", |settings| Fields::new(settings).or::<i64>("max_retries", 0));
        let retries =
            retries.map_or(MAX_RETRIES, |retries| u32::try_from(retries.max(0)).unwrap_or(u32::MAX));
        let attempts = around.attempts.saturating_mul(u64::from(retries) + 1);
        if retries > MAX_RETRIES || attempts > MAX_ATTEMPTS {
            let message = format!(
                "`max_retries` is limited to {MAX_RETRIES}, and nested retries to {MAX_ATTEMPTS} attempts"
            );
            return Err(stage.locate(&limit_error(message)));
        }
        let (open, mut inner) = self.open_block(stage, ControlStep::OpenTry, around, after)?;
        inner.guarded = true;
        inner.attempts = attempts;
        if retries > 0 {
            inner.cycle = Some(open.clone());
        }
        let control =
            self.compile_sequence(tried, &mut inner, Some(self.graph.port(&open, ports::CONTROL)))?;
        let settings = if retries > 0 { record([("retries", true.into())]) } else { Map::new() };
        let catch = self.add_step(&format!("{id}:catch"), ControlStep::Catch, settings, &open, false)?;
        self.connect_all(InputFamily::After, &control, &catch)?;
        if retries > 0 {
            self.graph.connect_retry(&catch, &open, retries + 1, around.cycle.clone());
        }
        inner.cycle = around.cycle.clone();
        inner.attempts = around.attempts;
        inner.deadline = around.deadline.clone();
        let error = self.graph.port(&catch, OUTPUT);
        inner.bindings.push(Binding { id: stage.id.clone(), family: InputFamily::Upstream, port: error });
        // The finally stages also run after a catch stage has failed.
        inner.guarded = around.guarded || !finally.is_empty();
        let after_catch =
            self.compile_sequence(caught, &mut inner, Some(self.graph.port(&catch, ports::CONTROL)))?;
        let mut after_finally = None;
        if !finally.is_empty() {
            let start =
                self.add_step(&format!("{id}:finally"), ControlStep::Finally, Map::new(), &open, false)?;
            self.connect_all(InputFamily::After, &after_catch, &start)?;
            inner.guarded = around.guarded;
            after_finally =
                self.compile_sequence(finally, &mut inner, Some(self.graph.port(&start, ports::CONTROL)))?;
        }
        let close = self.add_step(&id, ControlStep::CloseTry, Map::new(), &open, around.guarded)?;
        self.graph.connect(&self.graph.port(&catch, ports::TRIED), &close, ports::TRIED)?;
        if let Some(control) = &after_catch {
            self.graph.connect(control, &close, ports::CAUGHT)?;
        }
        self.connect_all(InputFamily::After, &after_finally, &close)?;
        let CompiledStage { control, bindings: own } = self.finished(stage, &close);
        let mut bindings = inner.bindings.split_off(around.bindings.len());
        bindings.extend(own);
        Ok(CompiledStage { control, bindings })
    }

    pub(super) fn compile_call(
        &mut self,
        stage: &StageDefinition,
        target: &PipelineRef,
        around: &Surroundings<'_>,
        after: &[Port],
    ) -> Result<CompiledStage> {
        if self.calls.contains(target) {
            let names: Vec<String> = self.calls.iter().chain([target]).map(ToString::to_string).collect();
            let message = format!("pipelines call each other in a circle: {}", names.join(" -> "));
            return Err(Error::invalid("pipeline.cycle", message).with_hint("repeat stages with `foreach`"));
        }
        let id = around.node_id(&stage.id);
        let on_error = stage
            .fixed("on_error", |settings| Fields::new(settings).or::<Text>("on_error", "propagate".into()));
        let guarded = around.guarded || on_error.is_none_or(|on_error| on_error != "propagate");
        let (open, inner) = self.open_block(stage, ControlStep::OpenCall, around, after)?;
        let deadline = inner.deadline.clone();
        let (step, mut settings) = match &stage.role {
            StageRole::Composition(_, mapping) => {
                let mut settings = Map::new();
                insert_map(&mut settings, "output_mapping", mapping.clone());
                (ControlStep::CloseComposition, settings)
            }
            _ => (ControlStep::CloseCall, Map::new()),
        };
        let end = match self.definition(target)? {
            Some(pipeline) => {
                let flag = |name, default| {
                    stage.fixed(name, |settings| Fields::new(settings).or::<bool>(name, default))
                };
                let inherits =
                    flag("inherit_context", true) != Some(false) && flag("isolated", false) != Some(true);
                let inner = Surroundings {
                    pipeline: &pipeline,
                    prefix: format!("{id}/"),
                    input: self.graph.port(&open, ports::DATA),
                    bindings: Vec::new(),
                    loops: if inherits { inner.loops.clone() } else { Vec::new() },
                    guarded,
                    ..inner
                };
                self.calls.push(target.clone());
                let end = self.compile_called(inner, &id, &open);
                self.calls.pop();
                Some(end.map_err(|error| within("pipeline", &target.name, &error))?)
            }
            // The run can succeed without it.
            None if step == ControlStep::CloseCall
                && (guarded || around.deciders(&stage.id).next().is_some()) =>
            {
                self.warn(format!("stage `{}` fails if it runs: there is no pipeline `{target}`", stage.id));
                settings.insert("missing", target.to_string());
                None
            }
            None => return Err(target.missing()),
        };
        let close = self.add_step(&id, step, settings, &open, around.guarded)?;
        if let Some(end) = end {
            self.graph.connect(&self.graph.port(&end, OUTPUT), &close, ports::RESULTS)?;
            self.connect_all(InputFamily::After, [&self.graph.port(&end, ports::CONTROL)], &close)?;
        }
        if let Some(deadline) = deadline {
            self.graph.connect(&deadline, &close, ports::DEADLINE)?;
        }
        Ok(self.finished(stage, &close))
    }

    /// Compiles a called pipeline after the node `open`, and returns its last node.
    fn compile_called(&mut self, around: Surroundings<'_>, id: &str, open: &Text) -> Result<Text> {
        let mut entry = self.graph.port(open, ports::CONTROL);
        let settings = self.schema_settings(around.pipeline, around.pipeline.input_schema.as_ref())?;
        if !settings.is_empty() {
            let config = record([("settings", settings.into())]);
            let start =
                self.add_control(&format!("{id}:enter"), ControlStep::Start, config, around.guarded)?;
            self.graph.connect(&around.input, &start, INPUT)?;
            self.connect_all(InputFamily::After, [&entry], &start)?;
            entry = self.graph.port(&start, ports::CONTROL);
        }
        self.compile_pipeline(around, &entry, &format!("{id}:exit"))
    }

    /// Returns the definition of `target`, which is parsed once for all calls.
    fn definition(&mut self, target: &PipelineRef) -> Result<Option<Rc<Definition>>> {
        if let Some(parsed) = self.definitions.get(target) {
            return Ok(Some(Rc::clone(parsed)));
        }
        let Some(pipeline) = self.loader.find(target)? else { return Ok(None) };
        let parsed = self.loader.inherit(&pipeline).and_then(|fields| Definition::parse(&fields, false));
        let parsed = Rc::new(parsed.map_err(|error| within("pipeline", &target.name, &error))?);
        self.definitions.insert(target.clone(), Rc::clone(&parsed));
        Ok(Some(parsed))
    }
}
