//! Hosts as the containers of a Compose project on this machine.

use std::{
    fs::{self, OpenOptions, Permissions},
    net::{Ipv4Addr, TcpListener},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;

use super::{
    host_config::{API_PORT, HostConfig},
    image::{CONTAINERFILE, Image, docker},
    plan::Plan,
    target::{
        CLUSTER_TOKEN, Connection, Target, VARIABLES, digest, export_line, fill, generate_secrets, poll,
    },
    tool::Tool,
};
use crate::terminal::refusal::Refusal;

const FILE: &str = "compose.yaml";
const OVERRIDE_FILE: &str = "compose.override.yaml";
const CONFIG_FILE: &str = "host.toml";

/// The group `video` of Debian, which may open cameras.
pub(super) const VIDEO_GROUP: u32 = 44;

const SHARED: &str = "\
configs:
  host: { file: host.toml }
secrets:
  key: { file: secrets/key }
  cluster-token: { file: secrets/cluster-token }
";

/// The container of a host.
struct Container {
    ordinal: u16,
    name: String,
    is_running: bool,
    /// The published ports, as `127.0.0.1:8471->8470/tcp, ...`.
    ports: String,
    /// The folder of the file that it was started from.
    folder: PathBuf,
}

impl Container {
    fn parse(plan: &Plan, line: &str) -> Option<Self> {
        let [host, name, state, ports, folder] = Vec::from_iter(line.splitn(5, '|')).try_into().ok()?;
        Some(Self {
            ordinal: plan.ordinal(host)?,
            name: name.to_owned(),
            is_running: state == "running",
            ports: ports.to_owned(),
            folder: folder.into(),
        })
    }

    /// Returns where its API is now, which may differ from the plan.
    fn url(&self) -> Option<String> {
        let address =
            self.ports.split(", ").find_map(|port| port.strip_suffix(&format!("->{API_PORT}/tcp")))?;
        Some(format!("http://{address}"))
    }
}

pub(super) struct Compose<'p>(pub(super) &'p Plan);

impl Compose<'_> {
    /// Selects the project by its name alone, so that its logs need no files.
    fn project(&self) -> Tool {
        docker(self.0).args(["compose", "--project-name", &self.0.namespace])
    }

    fn up(&self) -> Tool {
        let files = [FILE, OVERRIDE_FILE].map(|name| self.0.out.join(name));
        let files = files.iter().filter(|file| file.exists()).flat_map(|file| [Path::new("--file"), file]);
        let tool = self.project().args(files).args(["up", "--detach"]);
        tool.env("COMPOSE_IGNORE_ORPHANS", "1")
            .hint("repair the cause in the lines above, and run `up` again")
    }

    fn containers(&self) -> Result<Vec<Container>> {
        let format = concat!(
            r#"{{.Label "com.docker.compose.service"}}|{{.Names}}|{{.State}}|{{.Ports}}|"#,
            r#"{{.Label "com.docker.compose.project.working_dir"}}"#
        );
        let lines = self.list("container", &["--all", "--format", format])?;
        Ok(lines.iter().filter_map(|line| Container::parse(self.0, line)).collect())
    }

    /// Fails if the containers belong to another folder with the same name.
    fn own_containers(&self) -> Result<Vec<Container>> {
        let containers = self.containers()?;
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

    fn container(&self, ordinal: u16) -> Result<Option<Container>> {
        Ok(self.containers()?.into_iter().find(|container| container.ordinal == ordinal))
    }

    /// Returns `None` unless the host runs.
    fn connect_to(&self, ordinal: u16) -> Result<Option<Connection>> {
        let url = self
            .container(ordinal)?
            .filter(|container| container.is_running)
            .and_then(|container| container.url());
        url.map(|url| Connection::to(self.0, &url, None)).transpose()
    }

    fn is_ready(&self, ordinal: u16) -> Result<bool> {
        self.connect_to(ordinal)?.map_or(Ok(false), |connection| connection.is_ready())
    }

    /// Fails before any host stops for a port that it could not get.
    fn check_ports(&self) -> Result<()> {
        let settings = &self.0.settings;
        for ordinal in 0..settings.replicas {
            let port = settings.port + ordinal;
            // A container that keeps restarting shows no port, but may hold it.
            let has_port = |container: Container| container.url().is_none_or(|url| url == self.url(ordinal));
            let is_own = self.container(ordinal)?.is_some_and(has_port);
            ensure!(
                is_own || TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok(),
                "port {port} is in use\n  hint: set `deploy.port` in `kailash.yaml` to the first of {} free ports",
                settings.replicas
            );
        }
        Ok(())
    }

    /// Stops the containers at the same time, and removes them.
    fn remove(&self, containers: impl IntoIterator<Item = Container>) -> Result<()> {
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

    fn url(&self, ordinal: u16) -> String {
        format!("http://127.0.0.1:{}", self.0.settings.port + ordinal)
    }

    fn wait_until_ready(&self, ordinal: u16, timeout: Duration) -> Result<()> {
        let has_exited = || anyhow::Ok(self.connect_to(ordinal)?.is_none());
        if poll(timeout, || Ok(self.is_ready(ordinal)? || has_exited()?))? && self.is_ready(ordinal)? {
            return Ok(());
        }
        let host = self.0.host(ordinal);
        self.project().args(["logs", "--tail", "10", &host]).run()?;
        bail!("`{host}` has not become ready\n  hint: repair the cause in its log above, and run `up` again")
    }
}

impl Target for Compose<'_> {
    fn files(&self, image: &Image) -> Result<Vec<(String, String)>> {
        let plan = self.0;
        let config =
            HostConfig::of_containers(plan, "").and_then(HostConfig::finish).map_err(Refusal::from)?;
        let mut text =
            format!("# Written by `kailash deploy`.\nname: {}\nservices:\n", json!(plan.namespace));
        for ordinal in 0..plan.settings.replicas {
            let api = format!("127.0.0.1:{}:{API_PORT}", plan.settings.port + ordinal);
            // A port of this machine can lead to only one host.
            let of_nodes = plan.settings.ports.iter().filter(|_| ordinal == 0);
            let ports: Vec<_> =
                [api].into_iter().chain(of_nodes.map(|port| format!("127.0.0.1:{port}:{port}"))).collect();
            text += &fill(
                include_str!("compose.yaml"),
                &[
                    ("host", &plan.host(ordinal)),
                    ("image", &json!(image.name)),
                    ("memory_mb", &plan.settings.memory_mb),
                    ("stop_timeout_s", &config.stop_timeout_s()),
                    ("config_digest", &digest(&config.text)),
                    ("ports", &json!(ports)),
                ],
            );
            if !plan.devices.is_empty() {
                let devices: Vec<_> = plan.devices.iter().map(|path| device_entry(path)).collect();
                text += &format!("    devices: {}\n    group_add: [\"{VIDEO_GROUP}\"]\n", json!(devices));
            }
        }
        text += "volumes:\n";
        text.extend((0..plan.settings.replicas).map(|ordinal| format!("  {}: {{}}\n", plan.host(ordinal))));
        // Compose would take `$` for a variable.
        let text = text.replace('$', "$$") + SHARED;
        let files = [(CONTAINERFILE, image.containerfile.clone()), (CONFIG_FILE, config.text), (FILE, text)];
        Ok(files.map(|(name, text)| (name.to_owned(), text)).into())
    }

    fn existing_hosts(&self) -> Result<u16> {
        docker(self.0).args(["compose", "version"]).hint("install Docker's plugin `compose`").output()?;
        Ok(self.containers()?.iter().map(|container| container.ordinal + 1).max().unwrap_or(0))
    }

    fn check(&self) -> Result<()> {
        self.own_containers()?;
        self.check_ports()
    }

    fn prepare_secrets(&self) -> Result<()> {
        let plan = self.0;
        // New secrets would restart no host, and lock out each one that starts later.
        ensure!(
            plan.secret(CLUSTER_TOKEN).exists() || self.containers()?.is_empty(),
            "the hosts run, but `{}` lacks their secrets\n  hint: restore that folder, or run `down` first",
            plan.secret("").display()
        );
        let token = plan.secret(CLUSTER_TOKEN);
        generate_secrets(plan, &[&plan.key_file, &token])?;
        OpenOptions::new().create(true).append(true).open(plan.secret(VARIABLES))?;
        // The containers have another user. The private folder keeps the users of this machine out.
        for file in [&plan.key_file, &token, &plan.out.join(CONFIG_FILE)] {
            fs::set_permissions(file, Permissions::from_mode(0o644))?;
        }
        Ok(())
    }

    fn start(&self, _: &Image, timeout: Duration) -> Result<()> {
        let mut serving = Vec::new();
        let mut others = Vec::new();
        for ordinal in 0..self.0.settings.replicas {
            if self.is_ready(ordinal)? { &mut serving } else { &mut others }.push(ordinal);
        }
        // Those that serve no one start first, and together: founders wait for each other.
        for ordinals in [&others[..]].into_iter().filter(|all| !all.is_empty()).chain(serving.chunks(1)) {
            self.up().args(ordinals.iter().map(|ordinal| self.0.host(*ordinal))).run()?;
            ordinals.iter().try_for_each(|ordinal| self.wait_until_ready(*ordinal, timeout))?;
        }
        Ok(())
    }

    fn connect(&self) -> Result<Connection> {
        let hint = "run `up` with the former `deploy.replicas` first";
        self.connect_to(0)?.with_context(|| format!("`{}` does not run\n  hint: {hint}", self.0.host(0)))
    }

    fn stop_host(&self, ordinal: u16, _: Duration) -> Result<()> {
        self.remove(self.container(ordinal)?)
    }

    fn access(&self) -> Result<String> {
        Ok(export_line(self.0, &self.url(0)))
    }

    fn logs(&self, follows: bool) -> Result<()> {
        self.project().args(["logs"]).args(follows.then_some("--follow")).show()
    }

    /// Not `compose down`, which would also remove the other sets and services of the project.
    fn down(&self, deletes_data: bool) -> Result<()> {
        self.remove(self.own_containers()?)?;
        let prefix = format!("{}_", self.0.namespace);
        let is_own =
            |volume: &String| volume.strip_prefix(&prefix).and_then(|host| self.0.ordinal(host)).is_some();
        for volume in self.list("volume", &["--quiet"])?.into_iter().filter(is_own).filter(|_| deletes_data) {
            docker(self.0).args(["volume", "rm", &volume]).run()?;
        }
        if self.list("container", &["--all", "--quiet"])?.is_empty() {
            for network in self.list("network", &["--quiet"])? {
                docker(self.0).args(["network", "rm", &network]).run()?;
            }
        }
        Ok(())
    }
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
