//! Reads a pipeline from a file, with the pipelines beside it that it needs.

use std::path::Path;

use kailash_core::{
    Text, Value,
    format::{self, Syntax},
    subflow,
    validate::Issues,
    workflow::Dialect,
};
use kailash_host_api::device::CachedPipelineList;
use kailash_host_devices::device::CachedPipeline;
use kailash_nodes::pipeline::{self, FolderSource, Includes, PipelineSource};

use super::client::{DeviceClient, decode};
use crate::{
    client::remote::encode_segment,
    local::load,
    terminal::refusal::{
        Refusal,
        source::{SourceText, read_source},
    },
};

/// A pipeline or a workflow document, in the form in which a device takes it.
pub(super) struct PipelineFile {
    pub(super) document: Value,
    /// What it needs from its folder. The device adds what it has cached.
    pub(super) includes: Includes,
    source: SourceText,
}

/// Finds pipelines in a folder first, and then among those of a device.
struct FolderThenDevice<'a>(&'a FolderSource, &'a Includes);

impl PipelineSource for FolderThenDevice<'_> {
    fn find(&self, name: &str, version: Option<&str>) -> kailash_core::Result<Option<Value>> {
        self.0.find(name, version)?.map_or_else(|| self.1.find(name, version), |found| Ok(Some(found)))
    }
}

impl PipelineFile {
    pub(super) async fn read(path: &Path, device: &DeviceClient) -> Result<Self, Refusal> {
        let mut source = read_source(path)?;
        let document = match parse(&mut source, path) {
            Ok(document) => document,
            Err(issues) => return Err(Refusal::in_source(source, issues)),
        };
        let folder = FolderSource::beside(path);
        let includes = match pipeline::is_pipeline(&document).then(|| pipeline::includes(&document, &folder))
        {
            None => Ok(Includes::new()),
            Some(Ok(includes)) => Ok(includes),
            Some(Err(_)) => {
                let cached = cached_documents(device).await?;
                pipeline::includes(&document, &FolderThenDevice(&folder, &cached)).map(|mut includes| {
                    // The device has masked the secrets in these copies.
                    includes.retain(|_, included| cached.values().all(|copy| copy != &*included));
                    includes
                })
            }
        };
        match includes {
            Ok(includes) => Ok(Self { document, includes, source }),
            Err(issues) => Err(Refusal::in_source(source, issues)),
        }
    }

    /// Shows the issues of `refusal` at their lines in this file.
    pub(super) fn locate(self, refusal: Refusal) -> Refusal {
        Refusal::in_source(self.source, Issues(refusal.issues))
    }
}

fn parse(source: &mut SourceText, path: &Path) -> Result<Value, Issues> {
    let parsed = format::read(&source.text, source.syntax);
    let has_subflows = parsed.as_ref().is_ok_and(|document| subflow::is_used_in(document, &load::registry()));
    if source.syntax == Syntax::Json && !has_subflows {
        return Ok(Value::from_json(&source.text)?);
    }

    let mut document = parsed?;
    load::expand_subflows(&mut document, source, path)?;
    Ok(format::write(&document, Dialect::Own)?)
}

async fn cached_documents(device: &DeviceClient) -> Result<Includes, Refusal> {
    let mut documents = Includes::new();
    for CachedPipeline { name, .. } in
        decode::<CachedPipelineList>(&device.get("/pipelines").await?)?.pipelines
    {
        let pipeline = device.get(&pipeline_path(&name)).await?;
        documents.extend(pipeline.get("config").map(|document| (name, document.clone())));
    }
    Ok(documents)
}

pub(super) fn pipeline_path(name: &Text) -> String {
    format!("/pipelines/{}", encode_segment(name))
}

/// Converts `includes` to the member of a request.
pub(super) fn includes_value(includes: &Includes) -> Value {
    includes.clone().into_iter().collect::<kailash_core::Map>().into()
}
