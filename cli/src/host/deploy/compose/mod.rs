//! Hosts as the containers of a Compose project on this machine.

mod files;
mod objects;

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use kailash_host_base::files::private_folder;

use self::{
    files::{CONFIG_FILE, FILE, OVERRIDE_FILE, Project},
    objects::Container,
};
use super::{
    image::{Image, docker},
    plan::Plan,
    secrets::{CLUSTER_TOKEN, ClusterTokens, Secrets, VARIABLES, read_or_generate},
    target::{Connection, KILLED, Target, export_line, poll, remove_folder, remove_other_folders},
    tool::Tool,
    version::{Files, Version},
};

pub(super) struct Compose<'p>(pub(super) &'p Plan);

impl Compose<'_> {
    /// Selects the project by its name alone, so that its logs need no files.
    fn project(&self) -> Tool {
        docker(self.0).args(["compose", "--project-name", &self.0.namespace])
    }

    /// The private folder of the record, and of the copies that the containers read.
    fn state_folder(&self) -> PathBuf {
        self.0.secret(&format!("compose.{}.{}", self.0.namespace, self.0.name))
    }

    fn record_file(&self) -> PathBuf {
        self.state_folder().join("version.json")
    }

    /// Reads those of the files `names` that exist.
    fn read_files(&self, names: &[&str]) -> Result<Files> {
        let mut files = Files::new();
        for name in names {
            let file = self.0.out.join(name);
            if file.exists() {
                let text =
                    fs::read_to_string(&file).with_context(|| format!("cannot read `{}`", file.display()))?;
                files.insert((*name).to_owned(), text);
            }
        }
        Ok(files)
    }

    fn up(&self, files: &[PathBuf]) -> Tool {
        let files = files.iter().flat_map(|file| [Path::new("--file"), file]);
        let tool = self
            .project()
            .args([Path::new("--project-directory"), &self.0.out])
            .args(files)
            .args(["up", "--detach"]);
        tool.env("COMPOSE_IGNORE_ORPHANS", "1")
            .hint("repair the cause in the lines above, and run `up` again")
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

    fn url(&self, ordinal: u16) -> String {
        format!("http://127.0.0.1:{}", self.0.settings.port + ordinal)
    }

    /// Restarts the hosts that still publish a port of the hosts `ordinals`, as after its node was pinned to another.
    fn free_ports(&self, project: &Project, ordinals: &[u16], timeout: Duration) -> Result<()> {
        let wanted =
            Vec::from_iter(ordinals.iter().flat_map(|ordinal| &project.ports[usize::from(*ordinal)]));
        for other in self.containers()? {
            if !ordinals.contains(&other.ordinal) && wanted.iter().any(|port| other.publishes(port)) {
                self.start_together(&project.files, &[other.ordinal], timeout)?;
            }
        }
        Ok(())
    }

    fn start_together(&self, files: &[PathBuf], ordinals: &[u16], timeout: Duration) -> Result<()> {
        self.up(files).args(ordinals.iter().map(|ordinal| self.0.host(*ordinal))).run()?;
        for ordinal in ordinals {
            self.wait_until_ready(*ordinal, timeout)?;
        }
        Ok(())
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
    fn files(&self, image: &Image) -> Result<Files> {
        files::render(self.0, image)
    }

    fn existing_hosts(&self) -> Result<u16> {
        docker(self.0).args(["compose", "version"]).hint("install Docker's plugin `compose`").output()?;
        Ok(self.containers()?.iter().map(|container| container.ordinal + 1).max().unwrap_or(0))
    }

    fn check(&self) -> Result<()> {
        self.own_containers()?;
        self.check_volumes()?;
        self.check_ports()
    }

    fn prepare_secrets(&self) -> Result<Secrets> {
        let plan = self.0;
        let token = plan.secret(CLUSTER_TOKEN);
        // Without the token of its peers, a host that restarts would be locked out.
        ensure!(
            token.exists() || self.record_file().exists() || self.containers()?.is_empty(),
            "the hosts run, but `{}` lacks their secrets\n  hint: restore that folder, or run `down` first",
            plan.secret("").display()
        );

        let mut secrets = Secrets::of_folder(plan)?;
        secrets.tokens = ClusterTokens::new(read_or_generate(&token)?)?;
        private_folder(&self.state_folder())?;
        Ok(secrets)
    }

    fn stage(&self, version: &mut Version, _: &Image) -> Result<()> {
        // The generated files also work without `up`, and then need these.
        let plan = self.0;
        fs::OpenOptions::new().create(true).append(true).open(plan.secret(VARIABLES))?;
        for file in [&plan.key_file, &plan.secret(CLUSTER_TOKEN), &plan.out.join(CONFIG_FILE)] {
            files::share(file)?;
        }

        version.files.extend(self.read_files(&[OVERRIDE_FILE])?);
        self.note_shared_network()
    }

    fn start(&self, version: &Version, hosts: u16, timeout: Duration) -> Result<()> {
        let project = self.install(version)?;
        self.remove(self.containers()?.into_iter().filter(|container| container.ordinal >= hosts))?;

        let mut serving = Vec::new();
        let mut others = Vec::new();
        // A former version does not describe the hosts that have joined since. They stay as they are.
        for ordinal in (0..hosts).take(project.ports.len()) {
            if self.is_ready(ordinal)? { &mut serving } else { &mut others }.push(ordinal);
        }

        // Those that serve no one start first, and together: founders wait for each other.
        for ordinals in [&others[..]].into_iter().filter(|all| !all.is_empty()).chain(serving.chunks(1)) {
            self.free_ports(&project, ordinals, timeout)?;
            self.start_together(&project.files, ordinals, timeout)?;
        }
        Ok(())
    }

    fn record(&self, version: &Version) -> Result<()> {
        version.write(&self.record_file())
    }

    fn recorded(&self) -> Result<Option<Version>> {
        Version::read(&self.record_file())
    }

    fn unrecorded_files(&self) -> Result<Files> {
        self.read_files(&[FILE, CONFIG_FILE, OVERRIDE_FILE])
    }

    fn remove_unused(&self, version: &Version) -> Result<()> {
        remove_other_folders(&self.state_folder().join(files::mounts_digest(version)?))
    }

    /// Reads the events, because a container forgets how it has ended as soon as it restarts.
    fn host_out_of_memory(&self) -> Result<Option<String>> {
        for container in self.containers()? {
            let filter = format!("--filter=container={}", container.id);
            let events =
                docker(self.0).args(["events", "--since=10m", "--until=0s", "--filter=event=die", &filter]);
            let statuses = events.args(["--format={{.Actor.Attributes.exitCode}}"]).output()?;
            if statuses.lines().last() == Some(&KILLED.to_string()) {
                return Ok(Some(self.0.host(container.ordinal)));
            }
        }
        Ok(None)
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
        let containers = self.own_containers()?;
        let volumes = self.volumes()?;
        if !containers.is_empty() {
            self.remove(containers)?;
            self.remove_network()?;
        }

        for volume in volumes {
            if deletes_data && volume.is_own {
                docker(self.0).args(["volume", "rm", &volume.name]).run()?;
            }
        }
        if !self.0.is_dry_run {
            remove_folder(&self.state_folder())?;
        }
        Ok(())
    }
}
