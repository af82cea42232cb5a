//! Fills in the manifests, and turns the rules of `place` into selectors and device requests.
//!
//! The pods of a StatefulSet are alike. So each runs on a machine that satisfies the rules of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, Result, Text, workflow::PlaceRules};
use serde_json::{Value as Json, json};

use crate::host::deploy::{
    compose::VIDEO_GROUP,
    host_config::{API_PORT, HostConfig},
    image::Image,
    plan::Plan,
    target::{digest, fill},
};

const REGION_LABEL: &str = "topology.kubernetes.io/region";
const GPU_TYPE_LABEL: &str = "nvidia.com/gpu.product";
const GPU_RESOURCE: &str = "nvidia.com/gpu";

/// The time in which Kubernetes takes a stopping pod out of its Service.
const LINGER_S: i64 = 3;

pub(super) fn render(plan: &Plan, image: &Image) -> Result<String> {
    let settings = &plan.settings;
    let mut config = HostConfig::of_containers(plan, &format!(".{}-peers", plan.name))?;
    config.default_to("host.linger_s", LINGER_S);
    let mut labels = node_labels(&plan.rules, &mut config)?;
    labels.insert("kubernetes.io/arch".to_owned(), image.arch.into());
    let node_terms =
        labels.iter().map(|(key, value)| json!({ "key": key, "operator": "In", "values": [value] }));
    let mut limits = device_requests(&plan.rules, &mut config);
    limits["memory"] = format!("{}Mi", settings.memory_mb).into();
    let config = config.finish()?;
    let ports = || [API_PORT].into_iter().chain(settings.ports.iter().copied());
    let service_ports = ports().map(|port| json!({ "name": format!("tcp-{port}"), "port": port }));
    let devices = |indent: usize, entry: fn(&str) -> (&'static str, Json)| -> String {
        let line = |(index, path): (usize, &String)| {
            let (key, value) = entry(path);
            format!("\n{:indent$}- {{ name: device-{index}, {key}: {value} }}", "")
        };
        plan.devices.iter().enumerate().map(line).collect()
    };
    let is_privileged = !plan.devices.is_empty();
    Ok(fill(
        include_str!("manifests.yaml"),
        &[
            ("name", &plan.name),
            (
                "labels",
                &json!({ "app.kubernetes.io/name": "kailash", "app.kubernetes.io/instance": plan.name }),
            ),
            ("config", &Vec::from_iter(config.text.lines().map(|line| format!("    {line}"))).join("\n")),
            ("config_digest", &digest(&config.text)),
            ("service_ports", &Json::from_iter(service_ports)),
            ("policy_ports", &Json::from_iter(ports().map(|port| json!({ "port": port })))),
            ("replicas", &settings.replicas),
            ("stop_timeout_s", &config.stop_timeout_s()),
            ("groups", &Json::from_iter(is_privileged.then_some(VIDEO_GROUP))),
            ("node_terms", &Json::from_iter(node_terms)),
            ("image", &json!(image.name)),
            ("cpu", &settings.cpu),
            ("memory_mb", &settings.memory_mb),
            ("storage_mb", &settings.storage_mb),
            ("limits", &limits),
            ("privileged", &is_privileged),
            ("device_mounts", &devices(12, |path| ("mountPath", json!(path)))),
            (
                "device_volumes",
                &devices(8, |path| ("hostPath", json!({ "path": path, "type": "CharDevice" }))),
            ),
        ],
    ))
}

/// Returns the labels that a machine needs, and lets its host declare what they stand for.
fn node_labels(rules: &[PlaceRules], config: &mut HostConfig) -> Result<BTreeMap<String, Text>> {
    let mut labels = BTreeMap::new();
    for (key, value) in rules.iter().flat_map(|rules| &rules.labels) {
        if labels.insert(key.to_string(), value.clone()).is_some_and(|other| other != *value) {
            return Err(unsatisfiable(&format!("the label `{key}`")));
        }
    }
    if !labels.is_empty() {
        let table = labels.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
        config.default_to("identity.labels", toml::Table::from_iter(table));
    }
    let flags: [(_, _, Names); 2] = [
        ("identity.zones", "zone", |rules| &rules.zones),
        ("identity.capabilities", "capability", |rules| &rules.capabilities),
    ];
    for (key, prefix, names) in flags {
        let names: BTreeSet<_> = rules.iter().flat_map(names).map(Text::as_str).collect();
        labels.extend(names.iter().map(|name| (format!("{prefix}.kailash/{name}"), "true".into())));
        if !names.is_empty() {
            config.default_to(key, Vec::from_iter(names));
        }
    }
    let choices: [(_, _, Names); 2] = [
        ("identity.region", REGION_LABEL, |rules| &rules.regions),
        ("identity.gpu_type", GPU_TYPE_LABEL, |rules| &rules.gpu_types),
    ];
    for (key, label, names) in choices {
        let lists: Vec<_> = rules.iter().map(names).filter(|names| !names.is_empty()).collect();
        let Some(first) = lists.first() else { continue };
        let common = first.iter().find(|name| lists.iter().all(|list| list.contains(name)));
        let common = common.ok_or_else(|| unsatisfiable(&format!("`{key}`")))?;
        labels.insert(label.to_owned(), common.clone());
        config.default_to(key, common.as_str());
    }
    Ok(labels)
}

/// Selects one list of the rules.
type Names = fn(&PlaceRules) -> &Vec<Text>;

/// Returns the GPUs and other devices of plugins, such as `squat.ai/video`, that suffice for all nodes together.
fn device_requests(rules: &[PlaceRules], config: &mut HostConfig) -> Json {
    let mut amounts = BTreeMap::<&str, f64>::new();
    let resources = rules.iter().flat_map(|rules| &rules.resources);
    for (name, amount) in resources.filter(|(name, _)| *name == "gpu" || name.contains('/')) {
        *amounts.entry(name).or_default() += amount;
    }
    if !amounts.is_empty() {
        let capacity = amounts.iter().map(|(name, amount)| (name.to_string(), amount.ceil().into()));
        config.default_to("identity.capacity", toml::Table::from_iter(capacity));
    }
    let request = |(name, amount): (&str, f64)| {
        (if name == "gpu" { GPU_RESOURCE } else { name }.to_owned(), amount.ceil().to_string().into())
    };
    Json::Object(amounts.into_iter().map(request).collect())
}

fn unsatisfiable(subject: &str) -> Error {
    Error::invalid(
        "deploy.invalid",
        format!("the rules of `place` disagree on {subject}, but all pods are alike"),
    )
    .with_hint("pin such nodes with `hosts`, or deploy them from separate folders")
}
