//! Fills in the manifests, and turns the rules of `place` into selectors and device requests.
//!
//! The pods of a StatefulSet are alike. So each runs on a machine that satisfies the rules of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, Result, Text, workflow::PlaceRules};
use serde_json::{Value as Json, json};

use super::objects::{labels_of, metadata_of};
use crate::host::deploy::{
    host_config::{API_PORT, HostConfig},
    image::Image,
    plan::Plan,
    ports::{self, Protocol, PublishedPort},
    target::{digest, fill},
};

pub(super) const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const REGION_LABEL: &str = "topology.kubernetes.io/region";
const GPU_TYPE_LABEL: &str = "nvidia.com/gpu.product";
const GPU_RESOURCE: &str = "nvidia.com/gpu";

/// The time in which Kubernetes takes a stopping pod out of its Service.
const LINGER_S: i64 = 3;

/// Lets a pod listen below port 1024 without a capability. The level `restricted` allows it.
const LOW_PORTS: &str = "\n        sysctls: [{ name: net.ipv4.ip_unprivileged_port_start, value: \"0\" }]";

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

    let api = PublishedPort { number: API_PORT, protocol: Protocol::Tcp, host: None };
    let all_ports = || [&api].into_iter().chain(&plan.ports);
    let service_ports = all_ports().filter(|port| port.host.is_none()).map(service_port);
    let devices = |indent: usize, entry: fn(&str) -> (&'static str, Json)| -> String {
        let line = |(index, path): (usize, &String)| {
            let (key, value) = entry(path);
            format!("\n{:indent$}- {{ name: device-{index}, {key}: {value} }}", "")
        };
        plan.needs.devices.keys().enumerate().map(line).collect()
    };
    let is_privileged = !plan.needs.devices.is_empty();
    let sysctls = if ports::has_privileged(plan) { LOW_PORTS } else { "" };

    let mut text = fill(
        include_str!("manifests.yaml"),
        &[
            ("name", &plan.name),
            ("labels", &labels_of(plan)),
            ("config", &Vec::from_iter(config.text.lines().map(|line| format!("    {line}"))).join("\n")),
            ("config_digest", &digest(&config.text)),
            ("service_ports", &Json::from_iter(service_ports)),
            ("policy_ports", &Json::from_iter(all_ports().map(policy_port))),
            ("replicas", &settings.replicas),
            ("stop_timeout_s", &config.stop_timeout_s()),
            ("groups", &Json::from_iter(plan.needs.groups().iter().map(|group| group.id))),
            ("sysctls", &sysctls),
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
    );

    for service in pinned_services(plan).values() {
        text += &format!("---\n{service:#}\n");
    }
    Ok(text)
}

/// Returns the name of the Service that carries `port`.
pub(super) fn service_of(plan: &Plan, port: &PublishedPort) -> String {
    match port.host {
        Some(_) => format!("{}-{}", plan.name, port.number),
        None => plan.name.clone(),
    }
}

/// Returns a Service for each port on which only one pod listens, because all ports of a Service lead to the same pods.
fn pinned_services(plan: &Plan) -> BTreeMap<u16, Json> {
    let mut services = BTreeMap::new();
    for port in &plan.ports {
        let Some(ordinal) = port.host else { continue };
        let mut selector = labels_of(plan);
        selector[POD_NAME_LABEL] = plan.host(ordinal).into();
        let ports = plan.ports.iter().filter(|other| other.number == port.number).map(service_port);

        let service = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": metadata_of(plan, &service_of(plan, port)),
            "spec": { "selector": selector, "ports": Json::from_iter(ports) },
        });
        services.insert(port.number, service);
    }
    services
}

fn policy_port(port: &PublishedPort) -> Json {
    json!({ "port": port.number, "protocol": port.protocol.as_str().to_uppercase() })
}

fn service_port(port: &PublishedPort) -> Json {
    let mut entry = policy_port(port);
    entry["name"] = format!("{}-{}", port.protocol.as_str(), port.number).into();
    entry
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
