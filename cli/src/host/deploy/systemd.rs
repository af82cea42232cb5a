//! One host as a service of this machine.

use std::{
    fs::{self, Permissions},
    net::Ipv4Addr,
    os::unix::fs::{MetadataExt, PermissionsExt, lchown},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kailash_host_base::files::write_atomically;

use super::{
    host_config::{HostConfig, HostConfigFile},
    image::{Image, REQUIREMENTS},
    plan::Plan,
    target::{Connection, Target, VARIABLES, digest, export_line, fill, generate_secrets, poll},
    tool::Tool,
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

    fn unit_file(&self) -> PathBuf {
        Path::new("/etc/systemd/system").join(self.unit())
    }

    /// The folder of the program, the config and the files.
    fn home(&self) -> PathBuf {
        Path::new("/opt/kailash").join(&self.0.name)
    }

    fn variables_file(&self) -> PathBuf {
        format!("/etc/kailash/{}.env", self.0.name).into()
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

    fn url(&self) -> Result<String> {
        let mut address = self.config()?.config.http.listen;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Ok(format!("http://{address}"))
    }

    /// Replaces the installed files. The host runs on until the new ones are complete.
    fn install(&self, image: &Image) -> Result<()> {
        let home = self.home();
        let staged = home.with_extension("new");
        remove_folder(&staged)?;
        fs::create_dir_all(&staged)?;
        image.copy_to(&staged)?;
        fs::copy(self.0.out.join(GENERATED_CONFIG_FILE), staged.join(CONFIG_FILE))?;
        if !image.requirements.is_empty() {
            let python = Tool::new(self.0, "python3").hint("install the package `python3-venv`");
            python.args(["-m", "venv", "--system-site-packages"]).args([staged.join("venv")]).run()?;
            let pip = Tool::new(self.0, staged.join("venv/bin/python")).in_folder(&staged);
            pip.args(["-m", "pip", "install", "--requirement", REQUIREMENTS]).run()?;
        }
        // The umask of root may have made them private.
        Tool::new(self.0, "chmod").args(["-R", "a+rX"]).args([&staged]).run()?;
        fs::set_permissions("/opt/kailash", Permissions::from_mode(0o755))?;
        self.stop()?;
        remove_folder(&home)?;
        Ok(fs::rename(staged, home)?)
    }

    fn stop(&self) -> Result<()> {
        match self.unit_file().exists() {
            true => self.systemctl().args(["stop", &self.unit()]).run(),
            false => Ok(()),
        }
    }
}

fn remove_folder(folder: &Path) -> Result<()> {
    match folder.exists() {
        true => fs::remove_dir_all(folder).with_context(|| format!("cannot delete `{}`", folder.display())),
        false => Ok(()),
    }
}

impl Target for Systemd<'_> {
    fn files(&self, image: &Image) -> Result<Vec<(String, String)>> {
        let plan = self.0;
        let config = self.config()?;
        let files = image.files.as_ref().map(|_| format!(" KAILASH_FILES={}/files", self.home().display()));
        let devices =
            if plan.devices.is_empty() { "PrivateDevices=yes" } else { "SupplementaryGroups=video" };
        let unit = fill(
            include_str!("systemd.service"),
            &[
                ("name", &plan.name),
                ("content", &digest(&[&*image.name, &config.text].join("\0"))),
                ("files", &files.unwrap_or_default()),
                ("stop_timeout_s", &config.stop_timeout_s()),
                ("memory_mb", &plan.settings.memory_mb),
                ("devices", &devices),
            ],
        );
        Ok(vec![(GENERATED_CONFIG_FILE.to_owned(), config.text), (self.unit(), unit)])
    }

    fn check(&self) -> Result<()> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "installing a service needs root\n  hint: run this with `sudo`"
        );
        Ok(())
    }

    fn existing_hosts(&self) -> Result<u16> {
        self.systemctl().args(["show", "--property", "Version"]).output()?;
        Ok(self.unit_file().exists().into())
    }

    fn prepare_secrets(&self) -> Result<()> {
        let plan = self.0;
        generate_secrets(plan, &[&plan.key_file])?;
        // Under `sudo`, the owner of the folder still needs the key.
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

    fn start(&self, image: &Image, timeout: Duration) -> Result<()> {
        let plan = self.0;
        let own = plan.secret(VARIABLES);
        let own = if own.exists() { fs::read_to_string(own)? } else { String::new() };
        let variables = format!("KAILASH_FIRST_KEY={}\n{own}", fs::read_to_string(&plan.key_file)?.trim());
        let unit = fs::read_to_string(plan.out.join(self.unit()))?;
        let has = |file: &Path, text: &str| fs::read_to_string(file).is_ok_and(|installed| installed == text);
        if !has(&self.unit_file(), &unit) || !has(&self.variables_file(), &variables) {
            self.install(image)?;
            fs::create_dir_all("/etc/kailash")?;
            write_atomically(&self.variables_file(), variables.as_bytes())?;
            // Last, because it marks the installation as complete.
            fs::write(self.unit_file(), unit)?;
            self.systemctl().args(["daemon-reload"]).run()?;
        }
        let hint = format!("`journalctl --unit {}` has the cause", self.unit());
        self.systemctl().args(["enable", "--now", &self.unit()]).hint(&hint).run()?;
        let connection = self.connect()?;
        ensure!(
            poll(timeout, || connection.is_ready())?,
            "the host runs, but is not ready\n  hint: a new cluster waits for all of its founders; {hint}"
        );
        Ok(())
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
        let journal = Tool::new(self.0, "journalctl").args(["--no-pager", "--unit", &self.unit()]);
        journal.args(follows.then_some("--follow")).show()
    }

    fn down(&self, deletes_data: bool) -> Result<()> {
        if self.unit_file().exists() {
            self.systemctl().args(["disable", "--now", &self.unit()]).run()?;
        }
        let mut paths = vec![self.unit_file(), self.variables_file(), self.home()];
        // The first is a link to the second, which is out of the reach of other users.
        let data = ["/var/lib", "/var/lib/private"]
            .map(|base| Path::new(base).join(format!("kailash-{}", self.0.name)));
        paths.extend(data.into_iter().filter(|_| deletes_data));
        Tool::new(self.0, "rm").args(["-rf"]).args(paths).hint("run this with `sudo`").run()?;
        self.systemctl().args(["daemon-reload"]).run()
    }
}
