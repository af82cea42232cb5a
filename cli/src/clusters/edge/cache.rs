//! `kailash edge cache` and `clear-cache`: stores a pipeline, and deletes pipelines and model files.

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::{Value, value};
use kailash_host_api::device::CachedPipelineList;
use kailash_host_devices::device::CachedPipeline;
use reqwest::Method;
use serde_json::json;

use super::{
    args::{CacheArgs, ClearArgs},
    client::{DeviceClient, decode},
    output::{EdgeOutput, counted},
    pipeline_file::{PipelineFile, includes_value, pipeline_path},
};
use crate::terminal::term::format_bytes;

pub(super) async fn add(args: &CacheArgs, device: &DeviceClient, output: EdgeOutput) -> Result<ExitCode> {
    let file = PipelineFile::read(&args.file, device).await?;
    let stem = args.file.file_stem().unwrap_or_default().to_string_lossy();
    let own_name = file.document.get("name").and_then(Value::as_str).filter(|name| !name.is_empty());
    let name = args.name.as_deref().or(own_name).unwrap_or_else(|| stem.trim_end_matches(".pipeline"));
    let request = value!({ "name": name, "config": (file.document.clone()), "includes": (includes_value(&file.includes)) });
    let response = match device.send(Method::POST, "/pipelines", Some(&request), None).await {
        Ok(response) => response,
        Err(mut refusal) => {
            for issue in refusal.issues.iter_mut().filter(|issue| issue.code == "workflow.name") {
                issue.hint =
                    Some(format!("choose one with `--name`: {}", issue.hint.as_deref().unwrap_or_default()));
            }
            return Err(file.locate(refusal).into());
        }
    };
    let CachedPipeline { name, version, hash, size_bytes, .. } = decode(&response)?;
    let version = if version.is_empty() { String::new() } else { format!(" {version}") };
    output.print(
        &response,
        [format!("cached {name}{version} ({}, hash {hash})", format_bytes(size_bytes as f64))],
    )
}

pub(super) async fn clear(args: &ClearArgs, device: &DeviceClient, output: EdgeOutput) -> Result<ExitCode> {
    let mut removed = json!({});
    let mut lines = Vec::new();
    if args.pipelines || !args.models {
        let CachedPipelineList { pipelines } = decode(&device.get("/pipelines").await?)?;
        for pipeline in &pipelines {
            device.send(Method::DELETE, &pipeline_path(&pipeline.name), None, None).await?;
        }
        removed["pipelines"] = pipelines.len().into();
        lines.push(format!("removed {}", counted(pipelines.len(), "pipeline")));
    }
    #[cfg(feature = "http")]
    if args.models || !args.pipelines {
        // Any number of processes can share the model cache.
        let models = device.config.open_model_cache()?.clear()?;
        removed["models"] = models.into();
        lines.push(format!("removed {}", counted(models, "model")));
    }
    output.print(&removed, lines)
}
