//! Parses the fields of a pipeline and of its stages.

use std::collections::BTreeSet;

use kailash_core::{Error, Map, Result, Text, Value};

use super::{
    dialect,
    inheritance::{PipelineRef, entries},
    invalid,
    structure::Structure,
    within,
};
use crate::{
    branches,
    component::PipelineDialect,
    components::Fields,
    control::{CALL_SETTINGS, LOOP_SETTINGS, TRY_SETTINGS},
    lookup::find_component,
    record,
    source::check_name,
    stage::{EDGE_INPUTS, split_reference},
    template::Template,
};

/// The spellings of the field that names the component of a stage.
pub(super) const COMPONENT_FIELDS: [&str; 3] = ["component_type", "component", "type"];
/// The other fields of a stage, including those that only describe it.
const STAGE_FIELDS: [&str; 10] = [
    "id",
    "name",
    "description",
    "config",
    "inputs",
    "input_mapping",
    "depends_on",
    "position",
    "llm_settings",
    "timeout_ms",
];
/// The time limit of a subpipeline that sets none.
const DEFAULT_CALL_TIMEOUT_MS: u64 = 60_000;

/// A pipeline that is merged with its ancestors.
pub(super) struct Definition {
    pub(super) name: Text,
    pub(super) version: Option<Text>,
    pub(super) description: Option<Text>,
    pub(super) dialect: PipelineDialect,
    /// The stages, followed by the compositions.
    pub(super) stages: Vec<StageDefinition>,
    pub(super) structure: Structure,
    pub(super) output_stage: Option<Text>,
    pub(super) input_schema: Option<Value>,
    pub(super) output_schema: Option<Value>,
    pub(super) strict_schemas: bool,
    pub(super) sample_input: Map,
    /// Descriptions of the parts that have no effect.
    pub(super) warnings: Vec<String>,
}

/// A stage or a composition.
pub(super) struct StageDefinition {
    pub(super) id: Text,
    pub(super) component: Text,
    pub(super) role: StageRole,
    /// The `config`, overlaid with the `input_mapping`.
    pub(super) settings: Map,
    pub(super) inputs: Map,
    pub(super) llm_settings: Map,
    pub(super) depends_on: Vec<Text>,
    pub(super) timeout_ms: Option<u64>,
    pub(super) reads: StageReads,
    /// The length of its JSON.
    pub(super) bytes: usize,
    /// The location in the file that is being translated.
    place: Option<String>,
}

/// What a stage does to other stages.
pub(super) enum StageRole {
    Leaf,
    /// A conditional or router, with the stages that it may skip.
    Branch(Vec<Text>),
    Return,
    Loop(Vec<Text>),
    /// The try, catch and finally stages.
    Try([Vec<Text>; 3]),
    Call(PipelineRef),
    /// The composed pipeline and the `output_mapping`.
    Composition(PipelineRef, Map),
}

/// The values that the templates or references of a stage read.
#[derive(Default)]
pub(super) struct StageReads {
    pub(super) input: bool,
    pub(super) context: bool,
    /// Whether a template reads `upstream` as a whole.
    pub(super) all_stages: bool,
    pub(super) stages: BTreeSet<Text>,
    pub(super) env: BTreeSet<Text>,
    /// Those of `env` that are secrets.
    pub(super) secrets: BTreeSet<Text>,
}

impl Definition {
    /// Parses `fields`. With `is_located`, errors have locations in the pipeline's text.
    pub(super) fn parse(fields: &Map, is_located: bool) -> Result<Self> {
        let name = text(fields, "name")?.or(text(fields, "id")?).unwrap_or_default();
        if !name.is_empty() {
            check_name("pipeline", &name).map_err(|error| error.at("name"))?;
        }
        if fields.get("abstract").is_some_and(Value::is_truthy_in_python) {
            return Err(abstract_error(&format!("the pipeline `{name}`")).at("abstract"));
        }
        let dialect = dialect::detect(fields, entries(fields, "stages")?);
        let mut stages = Vec::new();
        let mut warnings = Vec::new();
        for list in ["stages", "compositions"] {
            for (index, entry) in entries(fields, list)?.iter().enumerate() {
                let place = format!("{list}[{index}]");
                let id = entry.get("id").and_then(Value::as_str);
                let parsed =
                    id.zip(entry.as_map()).ok_or_else(|| invalid("a stage must be a map with a text `id`"));
                let (id, entry) = parsed.map_err(|error| error.at(&place))?;
                check_name("stage", id).map_err(|error| error.at(&place))?;
                let place = is_located.then_some(place);
                let stage = match list {
                    "stages" => StageDefinition::parse(id, entry, dialect, &mut warnings),
                    _ => StageDefinition::parse_composition(id, entry),
                };
                let stage = stage.map_err(|error| locate(id, place.as_deref(), &error))?;
                stages.push(StageDefinition { place, ..stage });
            }
        }
        let schema = |field| fields.get(field).filter(|schema| schema.is_truthy_in_python()).cloned();
        Ok(Self {
            name,
            version: text(fields, "version")?,
            description: text(fields, "description")?,
            dialect,
            structure: Structure::new(&stages, dialect, &mut warnings)?,
            stages,
            output_stage: text(fields, "output_stage_id")?.filter(|id| !id.is_empty()),
            input_schema: schema("input_schema"),
            output_schema: schema("output_schema"),
            strict_schemas: fields.get("strict_schemas").is_some_and(Value::is_truthy_in_python),
            sample_input: map(fields, "sample_input")?,
            warnings,
        })
    }

    /// Returns the description of the declared input, with the names in `input_schema`.
    pub(super) fn describe_inputs(&self) -> String {
        let properties = self.input_schema.as_ref().and_then(|schema| schema.get("properties")?.as_map());
        let names: Vec<&str> = properties.into_iter().flatten().map(|(name, _)| name.as_str()).collect();
        let names = if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
        format!("The inputs of the pipeline, which callers pass by name{names}.")
    }
}

impl StageDefinition {
    fn parse(id: &str, fields: &Map, dialect: PipelineDialect, warnings: &mut Vec<String>) -> Result<Self> {
        let is_known = |field: &str| STAGE_FIELDS.contains(&field) || COMPONENT_FIELDS.contains(&field);
        let unknown = fields.keys().filter(|field| !is_known(field));
        warnings.extend(unknown.map(|field| format!("stage `{id}`: the unknown field `{field}` is ignored")));
        let component = component_name(&fields.clone().into());
        let component = component.ok_or_else(|| invalid("`component_type` is missing or not a text"))?;
        let mut settings = settings_of(fields)?;
        let (role, known) = role(&component, dialect, &settings)?;
        if matches!(role, StageRole::Call(_))
            && !settings.contains_key("timeout_ms")
            && !fields.contains_key("timeout_ms")
        {
            settings.insert("timeout_ms", DEFAULT_CALL_TIMEOUT_MS);
        }
        let inputs = map(fields, "inputs")?;
        let mut reads = match dialect {
            PipelineDialect::Studio => StageReads::of_templates(&settings, known)?,
            PipelineDialect::Edge => StageReads::of_references(&inputs),
        };
        // Its expression reads the variables of loops by name.
        reads.context |= matches!(role, StageRole::Return);
        let llm_settings = map(fields, "llm_settings")?;
        Ok(Self {
            component: component.into(),
            settings,
            inputs,
            llm_settings,
            reads,
            ..Self::new(id, fields, role)?
        })
    }

    fn parse_composition(id: &str, fields: &Map) -> Result<Self> {
        let mapping = map(fields, "output_mapping")?;
        if mapping.values().any(|name| name.as_str().is_none()) {
            return Err(invalid("the values of `output_mapping` must be names"));
        }
        let role = StageRole::Composition(composed_pipeline(fields)?, mapping);
        let settings = record([("input_data", map(fields, "input_mapping")?.into())]);
        let reads = StageReads::of_templates(&settings, CALL_SETTINGS)?;
        Ok(Self { settings, reads, ..Self::new(id, fields, role)? })
    }

    /// Parses the fields that stages and compositions share.
    fn new(id: &str, fields: &Map, role: StageRole) -> Result<Self> {
        let present = |field| fields.get(field).filter(|value| !value.is_null());
        let ids = |list: &Value| {
            list.as_list()?.iter().map(|id| id.as_str().map(Text::from)).collect::<Option<Vec<_>>>()
        };
        let depends_on = present("depends_on")
            .map(|list| ids(list).ok_or_else(|| invalid("`depends_on` must be a list of stage ids")));
        let timeout_ms = present("timeout_ms").map(|limit| {
            limit.as_u64().ok_or_else(|| invalid("`timeout_ms` must be a whole number of milliseconds"))
        });
        Ok(Self {
            id: id.into(),
            component: Text::default(),
            role,
            settings: Map::new(),
            inputs: Map::new(),
            llm_settings: Map::new(),
            depends_on: depends_on.transpose()?.unwrap_or_default(),
            timeout_ms: timeout_ms.transpose()?.filter(|limit| *limit > 0),
            reads: StageReads::default(),
            bytes: Value::from(fields.clone()).to_json()?.len(),
            place: None,
        })
    }

    /// Attributes `error` to this stage.
    pub(super) fn locate(&self, error: &Error) -> Error {
        locate(&self.id, self.place.as_deref(), error)
    }

    /// Returns the setting `name` as `read` coerces it, or `None` if it depends on a template or is invalid.
    pub(super) fn fixed<T>(&self, name: &str, read: impl FnOnce(&Map) -> Result<T>) -> Option<T> {
        is_fixed(&self.settings, name).then(|| read(&self.settings).ok()).flatten()
    }
}

impl StageReads {
    fn of_templates(settings: &Map, known: &[&str]) -> Result<Self> {
        let mut reads = Self::default();
        for (name, value) in settings.iter().filter(|(name, _)| known.contains(&name.as_str())) {
            let template = Template::parse(value)?;
            reads.secrets.extend(template.secret_variables(name));
            for reference in template.references() {
                match reference.segments().first().map(Text::as_str) {
                    Some("input") => reads.input = true,
                    Some("context") => reads.context = true,
                    Some("upstream") => reads.all_stages |= reference.stage().is_none(),
                    _ => {}
                }
                reads.stages.extend(reference.stage().cloned());
                reads.env.extend(reference.variable().cloned());
            }
        }
        Ok(reads)
    }

    fn of_references(inputs: &Map) -> Self {
        let roots = inputs.values().filter_map(split_reference).map(|(root, _)| root);
        // A stage for which nothing resolves receives the inputs of the pipeline.
        Self {
            input: true,
            stages: roots.filter(|root| *root != EDGE_INPUTS).map(Text::from).collect(),
            ..Self::default()
        }
    }
}

/// Returns the role of a stage, and the settings that its component reads.
fn role(
    component: &str,
    dialect: PipelineDialect,
    settings: &Map,
) -> Result<(StageRole, &'static [&'static str])> {
    let fields = Fields::new(settings);
    let ids = |name: &str| {
        require_fixed(settings, name)?;
        Ok::<_, Error>(fields.optional::<Vec<Text>>(name)?.unwrap_or_default())
    };
    let is_studio = dialect == PipelineDialect::Studio;
    let role = match component {
        "abstract" => return Err(abstract_error("the stage")),
        "foreach" if is_studio => return Ok((StageRole::Loop(ids("loop_stages")?), LOOP_SETTINGS)),
        "trycatch" if is_studio => {
            let lists = [ids("try_stages")?, ids("catch_stages")?, ids("finally_stages")?];
            return Ok((StageRole::Try(lists), TRY_SETTINGS));
        }
        "subpipeline" if is_studio => {
            return Ok((StageRole::Call(called_pipeline(settings)?), CALL_SETTINGS));
        }
        branches::CONDITIONAL => {
            StageRole::Branch([ids("true_branch_stages")?, ids("false_branch_stages")?].concat())
        }
        branches::ROUTER => {
            require_fixed(settings, "routes")?;
            let routes = fields.optional::<Vec<(Text, Vec<Text>)>>("routes")?.unwrap_or_default();
            StageRole::Branch(
                routes.into_iter().flat_map(|(_, ids)| ids).chain(ids("default_route")?).collect(),
            )
        }
        branches::RETURN => StageRole::Return,
        _ => StageRole::Leaf,
    };
    Ok((role, find_component(component, dialect)?.settings))
}

/// Returns the pipelines that the stages and compositions of `pipeline` name, each with whether it must exist.
pub(super) fn called_pipelines(pipeline: &Map) -> Result<Vec<(PipelineRef, bool)>> {
    let mut targets = Vec::new();
    for stage in entries(pipeline, "stages")? {
        if let Some(fields) =
            stage.as_map().filter(|_| component_name(stage).as_deref() == Some("subpipeline"))
        {
            targets.push((called_pipeline(&settings_of(fields)?)?, false));
        }
    }
    for composition in entries(pipeline, "compositions")?.iter().filter_map(Value::as_map) {
        targets.push((composed_pipeline(composition)?, true));
    }
    Ok(targets)
}

fn called_pipeline(settings: &Map) -> Result<PipelineRef> {
    require_fixed(settings, "pipeline_id")?;
    require_fixed(settings, "pipeline_version")?;
    let target = PipelineRef::parse(
        &text(settings, "pipeline_id")?.ok_or_else(|| invalid("`pipeline_id` is missing"))?,
    )?;
    Ok(PipelineRef { version: text(settings, "pipeline_version")?.or(target.version), name: target.name })
}

fn composed_pipeline(composition: &Map) -> Result<PipelineRef> {
    PipelineRef::parse(
        &text(composition, "pipeline")?.ok_or_else(|| invalid("a composition needs `pipeline`"))?,
    )
}

/// Returns the name of the component of `stage`, spelled with `_`.
pub(super) fn component_name(stage: &Value) -> Option<String> {
    COMPONENT_FIELDS.iter().find_map(|field| stage.get(field)?.as_str()).map(|name| name.replace('-', "_"))
}

fn settings_of(stage: &Map) -> Result<Map> {
    let mut settings = map(stage, "config")?;
    for (name, value) in map(stage, "input_mapping")? {
        settings.insert(name, value);
    }
    Ok(settings)
}

fn is_fixed(settings: &Map, name: &str) -> bool {
    settings
        .get(name)
        .is_none_or(|value| Template::parse(value).is_ok_and(|template| template.as_literal().is_some()))
}

/// Refuses a template in a setting that determines the shape of the workflow.
fn require_fixed(settings: &Map, name: &str) -> Result<()> {
    if is_fixed(settings, name) {
        return Ok(());
    }
    Err(invalid(format!("`{name}` cannot contain a template"))
        .with_hint("choose among fixed stages with a `router`"))
}

fn text(fields: &Map, field: &str) -> Result<Option<Text>> {
    match fields.get(field) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Str(text)) => Ok(Some(text.clone())),
        Some(number @ (Value::Int(_) | Value::Float(_))) => Ok(Some(number.to_json()?.into())),
        Some(other) => Err(invalid(format!("`{field}` must be a text, not {}", other.kind()))),
    }
}

fn map(fields: &Map, field: &str) -> Result<Map> {
    let Some(value) = fields.get(field).filter(|value| !value.is_null()) else { return Ok(Map::new()) };
    value.as_map().cloned().ok_or_else(|| invalid(format!("`{field}` must be a map, not {}", value.kind())))
}

fn locate(id: &str, place: Option<&str>, error: &Error) -> Error {
    place.into_iter().fold(within("stage", id, error), Error::at)
}

fn abstract_error(subject: &str) -> Error {
    Error::invalid("pipeline.abstract", format!("{subject} is abstract"))
        .with_hint("run a pipeline that extends it and replaces its abstract stages")
}
