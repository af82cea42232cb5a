//! Loads other pipelines, and merges a pipeline with those that it extends.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use kailash_core::{Error, MAX_DEPTH, Map, Result, Text, Value};

use super::{definition::COMPONENT_FIELDS, invalid, within};
use crate::{Includes, PipelineSource, is_pipeline, limit_error, source::check_name};

/// The maximum number of other pipelines that one pipeline uses.
const MAX_INCLUDES: usize = 256;
/// The maximum number of ancestors of a pipeline.
const MAX_ANCESTORS: usize = 16;
/// The maximum number of stages and compositions of one pipeline.
pub(super) const MAX_STAGES: usize = 1000;

/// A reference to another pipeline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PipelineRef {
    pub(super) name: Text,
    pub(super) version: Option<Text>,
}

impl PipelineRef {
    /// Parses `NAME` or `NAME@VERSION`.
    pub(super) fn parse(reference: &str) -> Result<Self> {
        check_name("pipeline", reference)?;
        let (name, version) =
            reference.split_once('@').map_or((reference, None), |(name, version)| (name, Some(version)));
        check_name("pipeline", name)?;
        Ok(Self { name: name.into(), version: version.map(Text::from) })
    }

    pub(super) fn missing(&self) -> Error {
        Error::missing("pipeline.missing", format!("there is no pipeline `{self}`"))
            .with_hint(format!("beside a file, it is `pipelines/{}.pipeline.json`", self.name))
    }
}

impl fmt::Display for PipelineRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.version {
            Some(version) => write!(f, "{}@{version}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Reads each pipeline of a source once.
pub(super) struct PipelineLoader<'s> {
    source: &'s dyn PipelineSource,
    loaded: BTreeMap<PipelineRef, Option<Value>>,
    /// Descriptions of the overrides that have no effect.
    pub(super) warnings: Vec<String>,
}

impl<'s> PipelineLoader<'s> {
    pub(super) fn new(source: &'s dyn PipelineSource) -> Self {
        Self { source, loaded: BTreeMap::new(), warnings: Vec::new() }
    }

    pub(super) fn find(&mut self, target: &PipelineRef) -> Result<Option<Value>> {
        if let Some(loaded) = self.loaded.get(target) {
            return Ok(loaded.clone());
        }
        if self.loaded.len() >= MAX_INCLUDES {
            return Err(limit_error(format!("the pipeline uses more than {MAX_INCLUDES} other pipelines")));
        }
        let found = self.source.find(&target.name, target.version.as_deref())?;
        let version = found.as_ref().and_then(|found| found.get("version")?.as_str());
        if let (Some(wanted), Some(version)) = (&target.version, version)
            && *wanted != version
        {
            self.warnings.push(format!("`{target}` is used in its version {version}"));
        }
        self.loaded.insert(target.clone(), found.clone());
        Ok(found)
    }

    /// Returns the loaded pipelines by name. A further version of a name is stored as `NAME@VERSION`.
    pub(super) fn into_includes(self) -> Includes {
        let mut includes = Includes::new();
        for (target, found) in self.loaded {
            let Some(found) = found else { continue };
            if *includes.entry(target.name.clone()).or_insert_with(|| found.clone()) != found {
                includes.insert(target.to_string().into(), found);
            }
        }
        includes
    }

    /// Returns the fields of `pipeline`, merged with those of its ancestors.
    pub(super) fn inherit(&mut self, pipeline: &Value) -> Result<Map> {
        let mut chain = vec![fields_of(pipeline)?];
        let mut ancestors: Vec<PipelineRef> = Vec::new();
        while let Some(parent) =
            chain.last().and_then(|child| child.get("extends")).filter(|name| !name.is_null())
        {
            let parent =
                parent.as_str().ok_or_else(|| invalid("`extends` must be `NAME` or `NAME@VERSION`"))?;
            let parent = PipelineRef::parse(parent)?;
            if ancestors.contains(&parent) {
                let names: Vec<String> = ancestors.iter().chain([&parent]).map(ToString::to_string).collect();
                let message = format!("circular inheritance: the pipeline extends {}", names.join(" -> "));
                return Err(Error::invalid("pipeline.cycle", message).with_hint("remove one `extends`"));
            }
            if ancestors.len() >= MAX_ANCESTORS {
                return Err(limit_error(format!("the pipeline has more than {MAX_ANCESTORS} ancestors")));
            }
            let found = self.find(&parent)?.ok_or_else(|| parent.missing())?;
            chain.push(fields_of(&found).map_err(|error| within("pipeline", &parent.name, &error))?);
            ancestors.push(parent);
        }
        let mut merged = chain.pop().unwrap_or_default();
        while let Some(child) = chain.pop() {
            merged = self.merge(merged, &child)?;
        }
        Ok(merged)
    }

    fn merge(&mut self, mut merged: Map, child: &Map) -> Result<Map> {
        for own_field in ["id", "name", "version", "abstract"] {
            merged.remove(own_field);
        }
        let mut stages = entries(&merged, "stages")?.to_vec();
        let overrides = child.get("overrides").filter(|overrides| !overrides.is_null());
        let overrides =
            overrides.map(|overrides| overrides.as_map().ok_or_else(|| invalid("`overrides` must be a map")));
        for (id, changes) in overrides.transpose()?.into_iter().flatten() {
            let changes =
                changes.as_map().ok_or_else(|| invalid(format!("the override of `{id}` must be a map")))?;
            match stages.iter_mut().find(|stage| id_of(stage) == Some(id.as_str())) {
                Some(stage) => *stage = apply_override(stage, changes),
                None => self.warnings.push(format!("the override of `{id}` names no stage of the parent")),
            }
        }
        merged.insert("stages", stages);
        for (field, value) in child.iter().filter(|(_, value)| !value.is_null() && value.as_str() != Some(""))
        {
            let value = match (field.as_str(), merged.get(field)) {
                ("stages" | "compositions", _) => {
                    replace_by_id(entries(&merged, field)?, entries(child, field)?)
                }
                ("input_schema" | "output_schema", Some(parent)) => merge_schemas(parent, value),
                _ => value.clone(),
            };
            merged.insert(field.clone(), value);
        }
        Ok(merged)
    }
}

fn fields_of(pipeline: &Value) -> Result<Map> {
    if pipeline.is_deeper(MAX_DEPTH) {
        return Err(limit_error(format!("the pipeline is nested more than {MAX_DEPTH} levels deep")));
    }
    let fields = pipeline.as_map().filter(|_| is_pipeline(pipeline));
    fields.cloned().ok_or_else(|| invalid("a pipeline must be a map with `stages`"))
}

/// Returns the list of stages or compositions in `field`.
pub(super) fn entries<'m>(pipeline: &'m Map, field: &str) -> Result<&'m [Value]> {
    let Some(list) = pipeline.get(field).filter(|list| !list.is_null()) else { return Ok(&[]) };
    let list = list.as_list().ok_or_else(|| invalid(format!("`{field}` must be a list")).at(field))?;
    if list.len() > MAX_STAGES {
        return Err(limit_error(format!(
            "the pipeline has {} {field}, and the limit is {MAX_STAGES}",
            list.len()
        )));
    }
    Ok(list)
}

fn id_of(stage: &Value) -> Option<&str> {
    stage.get("id")?.as_str()
}

/// Replaces the entries of `parent` with those of `child` that have the same id, and appends the others.
fn replace_by_id(parent: &[Value], child: &[Value]) -> Value {
    let mut merged = parent.to_vec();
    for entry in child {
        match parent.iter().position(|inherited| id_of(inherited) == id_of(entry)) {
            Some(position) => merged[position] = entry.clone(),
            None => merged.push(entry.clone()),
        }
    }
    merged.into()
}

fn apply_override(stage: &Value, changes: &Map) -> Value {
    let mut stage = stage.as_map().cloned().unwrap_or_default();
    // The override may use another spelling of the field than the stage.
    if COMPONENT_FIELDS.iter().any(|field| changes.contains_key(field)) {
        stage.retain(|field, _| !COMPONENT_FIELDS.contains(&field.as_str()));
    }
    merge_maps(stage, changes).into()
}

fn merge_maps(mut base: Map, changes: &Map) -> Map {
    for (key, change) in changes {
        let merged = match (base.get(key).and_then(Value::as_map), change.as_map()) {
            (Some(inner), Some(change)) => merge_maps(inner.clone(), change).into(),
            _ => change.clone(),
        };
        base.insert(key.clone(), merged);
    }
    base
}

/// Unites the `properties` and the `required` names of two schemas. Other keywords of the child replace the parent's.
fn merge_schemas(parent: &Value, child: &Value) -> Value {
    let (Some(parent), Some(child)) = (parent.as_map(), child.as_map()) else { return child.clone() };
    let mut merged = parent.clone();
    for (keyword, value) in child {
        let value = match (keyword.as_str(), parent.get(keyword), value) {
            ("properties", Some(Value::Map(inherited)), Value::Map(own)) => {
                let mut properties = Map::clone(inherited);
                for (name, property) in own.iter() {
                    properties.insert(name.clone(), property.clone());
                }
                properties.into()
            }
            ("required", Some(Value::List(inherited)), Value::List(own)) => {
                let names = inherited.iter().chain(own.iter()).filter_map(Value::as_str);
                names.collect::<BTreeSet<_>>().into_iter().map(Value::from).collect()
            }
            _ => value.clone(),
        };
        merged.insert(keyword.clone(), value);
    }
    merged.into()
}
