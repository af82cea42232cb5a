//! Finds the component that a stage names.

use kailash_core::{Error, Result, nearest};

use crate::{
    branches,
    component::{ComponentType, PipelineDialect},
    components,
};

/// Returns the component `name` of `dialect`. `-` and `_` are the same.
pub(crate) fn find_component(name: &str, dialect: PipelineDialect) -> Result<&'static ComponentType> {
    let wanted = name.replace('-', "_");
    let all = || components::ALL.iter().chain(branches::ALL).filter(move |known| known.dialect == dialect);
    if let Some(found) = all().find(|known| known.names.contains(&wanted.as_str())) {
        return Ok(found);
    }
    let names = || all().filter_map(|known| known.names.first().copied());
    let hint = match (components::refusal(&wanted), nearest(&wanted, names())) {
        (Some(reason), _) => reason.to_owned(),
        (None, Some(similar)) => format!("did you mean `{similar}`?"),
        (None, None) => format!("use one of: {}", names().collect::<Vec<_>>().join(", ")),
    };
    let message = match dialect {
        PipelineDialect::Studio => format!("unknown component type `{name}`"),
        PipelineDialect::Edge => format!("unknown component type `{name}` in the edge dialect"),
    };
    Err(Error::invalid("pipeline.component", message).with_hint(hint))
}
