//! One host as a service of this machine.

mod installation;

use std::{
    fs,
    net::Ipv4Addr,
    os::unix::fs::{MetadataExt, lchown},
    path::Path,
    time::Duration,
};

use anyhow::{Result, ensure};
use kailash_host_base::{config::Layers, files::write_atomically};

use super::{
    host_config::{HostConfig, HostConfigFile},
    image::Image,
    plan::Plan,
    ports,
    secrets::Secrets,
    target::{Connection, Target, digest, export_line, fill, poll, remove_other_folders},
    tool::Tool,
    version::{Files, Version},
};
use crate::terminal::refusal::Refusal;

const CONFIG_FILE: &str = "host.toml";
/// The same file in the folder of generated files, where Compose has the other name.
const GENERATED_CONFIG_FILE: &str = "systemd-host.toml";

pub(super) struct Systemd<'p>(pub(super) &'p Plan);

impl Systemd<'_> {
    fn unit(&self) -> String {
        format!("kailash-{}.service", self.0.name)
    }

    fn systemctl(&self) -> Tool {
        Tool::new(self.0, "systemctl").hint("this needs root, and a machine that runs systemd")
    }

    fn config(&self) -> Result<HostConfigFile, Refusal> {
        let mut config = HostConfig::of(self.0)?;
        config.default_to("http.listen", format!("127.0.0.1:{}", self.0.settings.port));
        // Placed flows need a cluster, even of one host.
        if self.0.has_place {
            config.default_to("cluster.listen", format!("127.0.0.1:{}", self.0.settings.port + 1));
        }
        Ok(config.finish()?)
    }

    /// Returns where the installed host listens, which may differ from the plan.
    fn url(&self) -> Result<String> {
        let mut address = Layers::new().file(&self.home().join(CONFIG_FILE))?.config()?.http.listen;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Ok(format!("http://{address}"))
    }

    /// Returns the line of the unit that decides which devices the host can open.
    fn device_access(&self) -> String {
        let needs = &self.0.needs;
        if needs.devices.is_empty() {
            return "PrivateDevices=yes".to_owned();
        }

        let mut groups = Vec::from_iter(needs.groups().iter().map(|group| group.name.to_owned()));
        groups.extend(needs.local_groups().iter().map(u32::to_string));
        format!("SupplementaryGroups={}", groups.join(" "))
    }

    fn journal(&self) -> Tool {
        Tool::new(self.0, "journalctl").args(["--no-pager", "--unit", &self.unit()])
    }

    /// Under `sudo`, the owner of the folder still needs the key.
    fn give_files_to_owner(&self) -> Result<()> {
        let plan = self.0;
        let owner = fs::metadata(&plan.folder)?;
        let generated = [GENERATED_CONFIG_FILE, &self.unit()].map(|name| plan.out.join(name));
        let secrets = [plan.out.join("secrets"), plan.secret(".gitignore"), plan.key_file.clone()];

        if plan.out.starts_with(std::path::absolute(&plan.folder)?) {
            for path in [&plan.out].into_iter().chain(&generated).chain(&secrets) {
                lchown(path, Some(owner.uid()), Some(owner.gid()))?;
            }
        }
        Ok(())
    }

    fn stop(&self) -> Result<()> {
        match self.unit_file().exists() {
            true => self.systemctl().args(["stop", &self.unit()]).run(),
            false => Ok(()),
        }
    }
}

/// Returns the `EnvironmentFile` of the unit. In double quotes, systemd keeps all but these two characters as written.
fn environment(secrets: &Secrets) -> String {
    let line =
        |name: &str, value: &str| format!("{name}=\"{}\"\n", value.replace('\\', r"\\").replace('"', "\\\""));

    let mut text = line("KAILASH_FIRST_KEY", &secrets.key);
    for (name, value) in &secrets.variables {
        text += &line(name, value);
    }
    text
}

impl Target for Systemd<'_> {
    fn files(&self, image: &Image) -> Result<Files> {
        let plan = self.0;
        let config = self.config()?;
        let files = image.files.as_ref().map(|_| format!(" KAILASH_FILES={}/files", self.home().display()));
        let capabilities = if ports::has_privileged(plan) { "CAP_NET_BIND_SERVICE" } else { "" };

        let unit = fill(
            include_str!("unit.service"),
            &[
                ("name", &plan.name),
                ("content", &digest(&[&*image.name, &config.text].join("\0"))),
                ("files", &files.unwrap_or_default()),
                ("stop_timeout_s", &config.stop_timeout_s()),
                ("memory_mb", &plan.settings.memory_mb),
                ("devices", &self.device_access()),
                ("capabilities", &capabilities),
            ],
        );
        Ok([(GENERATED_CONFIG_FILE.to_owned(), config.text), (self.unit(), unit)].into())
    }

    fn check(&self) -> Result<()> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "installing a service needs root\n  hint: run this with `sudo`"
        );
        self.check_ownership()
    }

    fn existing_hosts(&self) -> Result<u16> {
        self.systemctl().args(["show", "--property", "Version"]).output()?;
        Ok(self.has_own_unit().into())
    }

    fn prepare_secrets(&self) -> Result<Secrets> {
        Secrets::of_folder(self.0)
    }

    fn stage(&self, version: &mut Version, image: &Image) -> Result<()> {
        self.give_files_to_owner()?;

        // Until there is a unit, the record shows whose files these are.
        if !self.record_file().exists() {
            self.record(version)?;
        }
        self.install(version, image)
    }

    fn start(&self, version: &Version, _: u16, timeout: Duration) -> Result<()> {
        let unit = version.file(&self.unit())?;
        let variables = environment(&version.secrets);
        let has = |file: &Path, text: &str| fs::read_to_string(file).is_ok_and(|installed| installed == text);
        if !has(&self.unit_file(), unit)
            || !has(&self.variables_file(), &variables)
            || !self.is_selected(version)?
        {
            self.stop()?;
            self.select(version)?;
            write_atomically(&self.variables_file(), variables.as_bytes())?;
            fs::write(self.unit_file(), unit)?;
            self.systemctl().args(["daemon-reload"]).run()?;
        }

        let hint = format!("`journalctl --unit {}` has the cause", self.unit());
        if let Err(error) = self.systemctl().args(["enable", "--now", &self.unit()]).hint(&hint).run() {
            self.journal().args(["--lines=10", "--output=cat"]).run()?;
            return Err(error);
        }

        let connection = self.connect()?;
        ensure!(
            poll(timeout, || connection.is_ready())?,
            "the host runs, but is not ready\n  hint: a new cluster waits for all of its founders; {hint}"
        );
        Ok(())
    }

    fn record(&self, version: &Version) -> Result<()> {
        fs::create_dir_all("/etc/kailash")?;
        version.write(&self.record_file())
    }

    fn recorded(&self) -> Result<Option<Version>> {
        Version::read(&self.record_file())
    }

    fn unrecorded_files(&self) -> Result<Files> {
        let Ok(config) = fs::read_to_string(self.home().join(CONFIG_FILE)) else { return Ok(Files::new()) };
        Ok([(GENERATED_CONFIG_FILE.to_owned(), config), (self.unit(), fs::read_to_string(self.unit_file())?)]
            .into())
    }

    fn remove_unused(&self, version: &Version) -> Result<()> {
        remove_other_folders(&self.folder_of(version.file(&self.unit())?))
    }

    /// Reads the journal, because a unit forgets how it has ended as soon as it restarts.
    fn host_out_of_memory(&self) -> Result<Option<String>> {
        let log = self.journal().args(["--since=-10min", "--output=cat", "--identifier=systemd"]).output()?;
        match log.lines().rfind(|line| line.contains("Main process exited")) {
            Some(line) if line.ends_with("status=9/KILL") => Ok(Some(self.unit())),
            _ => Ok(None),
        }
    }

    fn connect(&self) -> Result<Connection> {
        Connection::to(self.0, &self.url()?, None)
    }

    fn stop_host(&self, _: u16, _: Duration) -> Result<()> {
        self.stop()
    }

    fn access(&self) -> Result<String> {
        Ok(export_line(self.0, &self.url()?))
    }

    fn logs(&self, follows: bool) -> Result<()> {
        self.journal().args(follows.then_some("--follow")).show()
    }

    fn down(&self, deletes_data: bool) -> Result<()> {
        self.check_ownership()?;
        if self.unit_file().exists() {
            self.systemctl().args(["disable", "--now", &self.unit()]).run()?;
        }

        let mut paths = self.installed_paths();
        if deletes_data {
            paths.extend(self.data_paths());
        }
        // These two go last, because they show whose files the others are.
        paths.extend([self.unit_file(), self.record_file()]);
        Tool::new(self.0, "rm").args(["-rf"]).args(paths).hint("run this with `sudo`").run()?;
        self.systemctl().args(["daemon-reload"]).run()
    }
}
