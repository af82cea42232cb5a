//! The files of a unit on this machine.
//!
//! Each version has a folder of its own, and `/opt/kailash/NAME` is a link to one of them. So the former version is
//! still there if the next does not start. No new folder is renamed, because the commands of a venv contain its path.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use anyhow::Result;
use kailash_core::folders::readable_paths;
use kailash_host_base::files::remove_if_present;

use super::{CONFIG_FILE, GENERATED_CONFIG_FILE, Systemd};
use crate::host::deploy::{
    image::{Image, REQUIREMENTS},
    target::{HEADER, digest, foreign, remove_folder, starts_with},
    tool::Tool,
    version::Version,
};

/// Where packages and administrators put units, which one in `/etc` would hide.
const OTHER_UNIT_FOLDERS: [&str; 5] = [
    "/run/systemd/system",
    "/run/systemd/generator",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

impl Systemd<'_> {
    pub(super) fn unit_file(&self) -> PathBuf {
        Path::new("/etc/systemd/system").join(self.unit())
    }

    /// The folder of the program, the config and the files.
    pub(super) fn home(&self) -> PathBuf {
        Path::new("/opt/kailash").join(&self.0.name)
    }

    pub(super) fn variables_file(&self) -> PathBuf {
        format!("/etc/kailash/{}.env", self.0.name).into()
    }

    pub(super) fn record_file(&self) -> PathBuf {
        self.variables_file().with_extension("version.json")
    }

    fn versions(&self) -> PathBuf {
        self.home().with_extension("versions")
    }

    /// Returns the folder of the version with the text `unit`, whose first line names the content.
    pub(super) fn folder_of(&self, unit: &str) -> PathBuf {
        self.versions().join(digest(unit.lines().next().unwrap_or_default()))
    }

    pub(super) fn installed_paths(&self) -> Vec<PathBuf> {
        vec![self.variables_file(), self.home(), self.versions()]
    }

    /// The first is a link to the second, which is out of the reach of other users.
    pub(super) fn data_paths(&self) -> [PathBuf; 2] {
        ["/var/lib", "/var/lib/private"].map(|base| Path::new(base).join(format!("kailash-{}", self.0.name)))
    }

    pub(super) fn has_own_unit(&self) -> bool {
        starts_with(&self.unit_file(), HEADER)
    }

    /// Fails if the name is taken, as that of a set `device` is by the unit and the data of the Debian package.
    pub(super) fn check_ownership(&self) -> Result<()> {
        if self.has_own_unit() {
            return Ok(());
        }

        let mut paths = vec![self.unit_file()];
        paths.extend(OTHER_UNIT_FOLDERS.map(|folder| Path::new(folder).join(self.unit())));
        if !self.record_file().exists() {
            paths.extend(self.installed_paths());
        }

        // `down` leaves the link, and a folder with the data of a host. That is empty if the host has never started.
        let [link, data] = self.data_paths();
        if !fs::read_link(&link).is_ok_and(|target| data.ends_with(target)) {
            paths.push(link);
        }
        if !data.join("kailash-data").exists() && readable_paths(&data).any(|path| !path.is_symlink()) {
            paths.push(data);
        }

        match paths.iter().find(|path| path.symlink_metadata().is_ok()) {
            Some(path) => {
                Err(foreign(&format!("`{}`", path.display()), "choose another `name` in `kailash.yaml`"))
            }
            None => Ok(()),
        }
    }

    /// Fills the folder of `version`, unless it is complete.
    pub(super) fn install(&self, version: &Version, image: &Image) -> Result<()> {
        let folder = self.folder_of(version.file(&self.unit())?);
        if folder.join(CONFIG_FILE).exists() {
            return Ok(());
        }

        remove_folder(&folder)?;
        for missing in
            [Path::new("/opt/kailash"), &self.versions(), &folder].into_iter().filter(|path| !path.exists())
        {
            fs::create_dir_all(missing)?;
            fs::set_permissions(missing, Permissions::from_mode(0o755))?;
        }

        image.copy_to(&folder)?;
        if !image.requirements.is_empty() {
            let python = Tool::new(self.0, "python3").hint("install the package `python3-venv`");
            python.args(["-m", "venv", "--system-site-packages"]).args([folder.join("venv")]).run()?;
            let pip = Tool::new(self.0, folder.join("venv/bin/python")).in_folder(&folder);
            pip.args(["-m", "pip", "install", "--requirement", REQUIREMENTS]).run()?;
        }

        // The umask of root may have made them private.
        Tool::new(self.0, "chmod").args(["-R", "a+rX"]).args([&folder]).run()?;
        // The config is last, because it marks the folder as complete.
        write_config(&folder, version)
    }

    /// Returns whether the link leads to `version`, and its config is unchanged.
    pub(super) fn is_selected(&self, version: &Version) -> Result<bool> {
        let folder = self.folder_of(version.file(&self.unit())?);
        let config = fs::read_to_string(folder.join(CONFIG_FILE)).unwrap_or_default();
        Ok(config == version.file(GENERATED_CONFIG_FILE)?
            && fs::read_link(self.home()).is_ok_and(|to| to == folder))
    }

    /// Lets the link lead to `version`. The host must have stopped.
    pub(super) fn select(&self, version: &Version) -> Result<()> {
        let home = self.home();
        // Earlier releases installed into a folder in the place of the link.
        if home.is_dir() && !home.is_symlink() {
            let former = self.folder_of(&fs::read_to_string(self.unit_file())?);
            if former.exists() {
                remove_folder(&home)?;
            } else {
                fs::rename(&home, former)?;
            }
        }

        let folder = self.folder_of(version.file(&self.unit())?);
        write_config(&folder, version)?;
        remove_if_present(&home)?;
        Ok(symlink(folder, home)?)
    }
}

fn write_config(folder: &Path, version: &Version) -> Result<()> {
    let file = folder.join(CONFIG_FILE);
    fs::write(&file, version.file(GENERATED_CONFIG_FILE)?)?;
    Ok(fs::set_permissions(file, Permissions::from_mode(0o644))?)
}
