//! The containers, volumes and network of a project, and which of them belong to the deployment.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};

use super::Compose;
use crate::host::deploy::{
    host_config::API_PORT, image::docker, plan::Plan, secrets::CLUSTER_TOKEN, target::foreign,
};

/// The label of a volume, whose value is the name of the set.
pub(super) const SET_LABEL: &str = "kailash.set";

/// The file that marks a network which was there before the hosts.
const SHARED_NETWORK: &str = "shared-network";

const OTHER_NAME: &str = "choose another `--namespace`, or another `name` in `kailash.yaml`";

/// A volume that has the name of a host's.
pub(super) struct Volume {
    pub(super) name: String,
    pub(super) ordinal: u16,
    pub(super) has_label: bool,
    pub(super) is_own: bool,
}

/// The container of a host.
pub(super) struct Container {
    pub(super) id: String,
    pub(super) ordinal: u16,
    name: String,
    pub(super) is_running: bool,
    /// Whether it has the label that every generated file gives it.
    is_generated: bool,
    /// The published ports, as `127.0.0.1:8471->8470/tcp, ...`.
    ports: String,
    /// The folder of the file that it was started from.
    folder: PathBuf,
}

impl Container {
    fn parse(plan: &Plan, line: &str) -> Option<Self> {
        let [host, name, state, ports, id, config, folder] =
            Vec::from_iter(line.splitn(7, '|')).try_into().ok()?;
        Some(Self {
            ordinal: plan.ordinal(host)?,
            id: id.to_owned(),
            name: name.to_owned(),
            is_generated: !config.is_empty(),
            is_running: state == "running",
            ports: ports.to_owned(),
            folder: folder.into(),
        })
    }

    /// Returns whether it holds the port of this machine in `entry`, which is like `127.0.0.1:514:514/udp`.
    pub(super) fn publishes(&self, entry: &str) -> bool {
        let number = |text: &str| text.parse::<u16>().ok();
        let wanted = entry.split(':').nth(1).and_then(number);

        // Docker lists consecutive ports as a range.
        let mut held = self.ports.split(", ").filter_map(|port| port.split_once("->")?.0.rsplit(':').next());
        held.any(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            (number(first)..=number(last)).contains(&wanted)
        })
    }

    /// Returns where its API is now, which may differ from the plan.
    pub(super) fn url(&self) -> Option<String> {
        let address =
            self.ports.split(", ").find_map(|port| port.strip_suffix(&format!("->{API_PORT}/tcp")))?;
        Some(format!("http://{address}"))
    }
}

impl Compose<'_> {
    pub(super) fn containers(&self) -> Result<Vec<Container>> {
        let format = concat!(
            r#"{{.Label "com.docker.compose.service"}}|{{.Names}}|{{.State}}|{{.Ports}}|"#,
            r#"{{.ID}}|{{.Label "kailash.config"}}|{{.Label "com.docker.compose.project.working_dir"}}"#
        );
        let lines = self.list("container", &["--all", "--format", format])?;
        Ok(lines.iter().filter_map(|line| Container::parse(self.0, line)).collect())
    }

    /// Fails if the containers belong to another application, or to another folder with the same name.
    pub(super) fn own_containers(&self) -> Result<Vec<Container>> {
        let containers = self.containers()?;
        if let Some(other) = containers.iter().find(|container| !container.is_generated) {
            return Err(foreign(&format!("the container `{}`", other.name), OTHER_NAME));
        }

        let resolved = |folder: &Path| folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        if let Some(other) =
            containers.iter().find(|container| resolved(&container.folder) != resolved(&self.0.out))
        {
            bail!(
                "`{}` was deployed from `{}`\n  hint: pass that folder as `--out`, or choose another `--namespace`",
                other.name,
                other.folder.display()
            );
        }
        Ok(containers)
    }

    pub(super) fn container(&self, ordinal: u16) -> Result<Option<Container>> {
        Ok(self.containers()?.into_iter().find(|container| container.ordinal == ordinal))
    }

    /// Stops the containers at the same time, and removes them.
    pub(super) fn remove(&self, containers: impl IntoIterator<Item = Container>) -> Result<()> {
        let names: Vec<_> = containers.into_iter().map(|container| container.name).collect();
        let mut verbs = ["stop", "rm"].into_iter().filter(|_| !names.is_empty());
        verbs.try_for_each(|verb| docker(self.0).args([verb]).args(&names).run())
    }

    /// Returns the lines that `docker KIND ls` prints for the project.
    fn list(&self, kind: &str, options: &[&str]) -> Result<Vec<String>> {
        let filter = format!("label=com.docker.compose.project={}", self.0.namespace);
        let listed = docker(self.0).args([kind, "ls", "--filter", &filter]).args(options).output()?;
        Ok(listed.lines().map(str::to_owned).collect())
    }

    pub(super) fn volumes(&self) -> Result<Vec<Volume>> {
        let plan = self.0;
        let prefix = format!("{}_", plan.namespace);
        // Earlier releases set no label. Their volumes are those of the project, if it was deployed from this folder.
        let was_deployed = plan.secret(CLUSTER_TOKEN).exists() || !self.containers()?.is_empty();
        let of_project = self.list("volume", &["--quiet"])?;
        let of_set =
            self.list("volume", &["--quiet", &format!("--filter=label={SET_LABEL}={}", plan.name)])?;

        let mut volumes = Vec::new();
        for name in docker(plan).args(["volume", "ls", "--quiet"]).output()?.lines().map(str::to_owned) {
            let Some(ordinal) = name.strip_prefix(&prefix).and_then(|host| plan.ordinal(host)) else {
                continue;
            };
            let has_label = of_set.contains(&name);
            let is_own = has_label || (was_deployed && of_project.contains(&name));
            volumes.push(Volume { name, ordinal, has_label, is_own });
        }
        Ok(volumes)
    }

    pub(super) fn check_volumes(&self) -> Result<()> {
        let Some(volume) = self.volumes()?.into_iter().find(|volume| !volume.is_own) else { return Ok(()) };
        let hint = format!(
            "{OTHER_NAME}; if it has the data of this set, restore `{}`",
            self.0.secret("").display()
        );
        Err(foreign(&format!("the volume `{}`", volume.name), &hint))
    }

    fn network(&self) -> Result<Option<String>> {
        Ok(self.list("network", &["--quiet", "--filter=label=com.docker.compose.network=default"])?.pop())
    }

    /// A label on the network would not do: the other files of the project lack it, so Compose would replace the network.
    pub(super) fn note_shared_network(&self) -> Result<()> {
        if self.containers()?.is_empty() && !self.record_file().exists() && self.network()?.is_some() {
            fs::write(self.state_folder().join(SHARED_NETWORK), "")?;
        }
        Ok(())
    }

    /// Removes the network if it was created for the hosts, and the project has no container left.
    pub(super) fn remove_network(&self) -> Result<()> {
        let is_shared = self.state_folder().join(SHARED_NETWORK).exists()
            || !self.list("container", &["--all", "--quiet"])?.is_empty();
        if !is_shared && let Some(network) = self.network()? {
            docker(self.0).args(["network", "rm", &network]).run()?;
        }
        Ok(())
    }
}
