//! The files of a Compose project: the generated ones, and the private copies from which `up` starts the containers.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use kailash_host_base::files::{private_folder, write_atomically};
use serde_json::{Value as Json, json};

use super::{Compose, objects::SET_LABEL};
use crate::{
    host::deploy::{
        host_config::{API_PORT, HostConfig},
        image::{CONTAINERFILE, Image},
        plan::Plan,
        ports::{Protocol, PublishedPort},
        secrets::Secrets,
        target::{HEADER, digest, fill},
        version::{Files, Version},
    },
    terminal::refusal::Refusal,
};

pub(super) const FILE: &str = "compose.yaml";
pub(super) const OVERRIDE_FILE: &str = "compose.override.yaml";
pub(super) const CONFIG_FILE: &str = "host.toml";

const SHARED: &str = "\
configs:
  host: { file: host.toml }
secrets:
  key: { file: secrets/key }
  cluster-token: { file: secrets/cluster-token }
";

pub(super) fn render(plan: &Plan, image: &Image) -> Result<Files> {
    let config = HostConfig::of_containers(plan, "").and_then(HostConfig::finish).map_err(Refusal::from)?;
    let devices = Vec::from_iter(plan.needs.devices.keys().map(|path| device_entry(path)));
    let mut groups = plan.needs.local_groups();
    groups.extend(plan.needs.groups().iter().map(|group| group.id));
    let groups = Json::from_iter(groups.iter().map(u32::to_string));

    let mut text = format!("{HEADER}.\nname: {}\nservices:\n", json!(plan.namespace));
    for ordinal in 0..plan.settings.replicas {
        text += &fill(
            include_str!("service.yaml"),
            &[
                ("host", &plan.host(ordinal)),
                ("image", &json!(image.name)),
                ("memory_mb", &plan.settings.memory_mb),
                ("stop_timeout_s", &config.stop_timeout_s()),
                ("config_digest", &digest(&config.text)),
                ("ports", &json!(ports_of(plan, ordinal))),
            ],
        );
        if !devices.is_empty() {
            text += &format!("    devices: {}\n    group_add: {groups}\n", json!(devices));
        }
    }
    text += "volumes:\n";
    text.extend((0..plan.settings.replicas).map(|ordinal| format!("  {}: {{}}\n", plan.host(ordinal))));

    let files = [
        (CONTAINERFILE, image.containerfile.clone()),
        (CONFIG_FILE, config.text),
        (FILE, escape(&text) + SHARED),
    ];
    Ok(files.map(|(name, text)| (name.to_owned(), text)).into())
}

fn ports_of(plan: &Plan, ordinal: u16) -> Vec<String> {
    let mut ports = vec![format!("127.0.0.1:{}:{API_PORT}", plan.settings.port + ordinal)];
    for PublishedPort { number, protocol, host } in &plan.ports {
        // A port of this machine can lead to only one host.
        if host.unwrap_or(0) == ordinal {
            let suffix = if *protocol == Protocol::Udp { "/udp" } else { "" };
            ports.push(format!("127.0.0.1:{number}:{number}{suffix}"));
        }
    }
    ports
}

/// Compose would take `$` for a variable.
fn escape(text: &str) -> String {
    text.replace('$', "$$")
}

/// The project of a version.
pub(super) struct Project {
    /// What Compose reads, in this order.
    pub(super) files: Vec<PathBuf>,
    /// The published ports of each host, by its ordinal.
    pub(super) ports: Vec<Vec<String>>,
}

/// Returns the name of the folder with the files that the containers of `version` mount.
pub(super) fn mounts_digest(version: &Version) -> Result<String> {
    Ok(digest(&json!([version.file(CONFIG_FILE)?, version.secrets.files()]).to_string()))
}

impl Compose<'_> {
    /// Writes the private copies of `version`.
    pub(super) fn install(&self, version: &Version) -> Result<Project> {
        let mut project: Json = serde_saphyr::from_str(version.file(FILE)?)?;
        let digest = mounts_digest(version)?;
        let folder = self.state_folder().join(&digest);
        private_folder(&folder)?;

        project["configs"]["host"] = mount(&folder.join(CONFIG_FILE), version.file(CONFIG_FILE)?)?;
        for (name, secret) in version.secrets.files() {
            project["secrets"][name] = mount(&folder.join(name), secret)?;
        }

        let volumes = self.volumes()?;
        let mut ports = Vec::new();
        for ordinal in 0..u16::MAX {
            let host = self.0.host(ordinal);
            let Some(service) = project["services"].get_mut(&host) else { break };
            ports.push(serde_json::from_value(service["ports"].clone())?);
            add_secrets(service, &version.secrets);
            // Compose does not notice that a secret comes from another file.
            service["labels"]["kailash.mounts"] = json!(digest);

            // Compose offers to delete a volume whose labels change.
            if volumes.iter().all(|volume| volume.ordinal != ordinal || volume.has_label) {
                project["volumes"][&host] = json!({ "labels": { SET_LABEL: self.0.name } });
            }
        }

        let mut files = Vec::new();
        for (name, text) in
            [(FILE, Some(&format!("{project:#}"))), (OVERRIDE_FILE, version.files.get(OVERRIDE_FILE))]
        {
            let Some(text) = text else { continue };
            let file = self.state_folder().join(name);
            write_atomically(&file, text.as_bytes())?;
            files.push(file);
        }
        Ok(Project { files, ports })
    }
}

/// The variables go into the service itself, because Compose before 2.30 cannot read a file of them as written.
fn add_secrets(service: &mut Json, secrets: &Secrets) {
    service["secrets"] = secrets.files().into_keys().collect();
    service["env_file"] = json!([]);

    let environment = &mut service["environment"];
    if let Some((name, value)) = secrets.second_token_variable() {
        environment[name] = value.into();
    }
    for (name, value) in &secrets.variables {
        if environment.get(name).is_none() {
            environment[name] = escape(value).into();
        }
    }
}

/// Writes a file that containers mount, and returns its entry in the project.
fn mount(file: &Path, text: &str) -> Result<Json> {
    if !file.exists() {
        write_atomically(file, text.as_bytes())?;
    }
    share(file)?;
    Ok(json!({ "file": escape(&file.to_string_lossy()) }))
}

/// Lets the containers read `file`, although they have another user. A private folder keeps the users of this machine out.
pub(super) fn share(file: &Path) -> Result<()> {
    fs::set_permissions(file, Permissions::from_mode(0o644))
        .with_context(|| format!("cannot share `{}`", file.display()))
}

/// Compose reads a text as `SOURCE:TARGET:PERMISSIONS`. A path with a colon needs the long form, which only Compose 2.29
/// and later know.
fn device_entry(path: &str) -> serde_json::Value {
    if path.contains(':') {
        json!({ "source": path, "target": path, "permissions": "rwm" })
    } else {
        json!(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_path_with_a_colon_gets_the_long_form() {
        assert_eq!(device_entry("/dev/ttyUSB0"), "/dev/ttyUSB0");

        let by_path = "/dev/serial/by-path/pci-0000:00:14.0-port0";
        assert_eq!(device_entry(by_path)["source"], by_path);
        assert_eq!(device_entry(by_path)["target"], by_path);
    }
}
