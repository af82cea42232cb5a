//! The rules for programs that nodes start, and for device files.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};

use super::{NodePolicy, denied, files::resolve, invalid};

/// Returns the absolute path of `program`; a bare name is looked up in `PATH`. A link in the last component stays,
/// because the interpreters of all virtual environments are links to the same file. Blocks.
fn locate(program: &Path) -> Option<PathBuf> {
    let path = if program.parent() == Some(Path::new("")) {
        env::split_paths(&env::var_os("PATH")?)
            .map(|folder| folder.join(program))
            .find(|path| path.is_file())?
    } else {
        program.to_owned()
    };
    let path = fs::canonicalize(path.parent()?).ok()?.join(path.file_name()?);
    path.is_file().then_some(path)
}

/// Resolves an entry of `nodes.programs`.
pub(super) fn resolve_listed(program: &Path) -> Result<PathBuf> {
    locate(program).ok_or_else(|| invalid("nodes.programs", format!("`{}` was not found", program.display())))
}

impl NodePolicy {
    /// Checks that a node may start `program`, a path or a name in `PATH`, and returns the path to start. Accesses the
    /// file system.
    ///
    /// # Errors
    /// Code `policy.program`; without a policy, `program.missing`.
    pub fn check_program(&self, program: &Path) -> Result<PathBuf> {
        let path = locate(program);
        let name = program.display();
        let Some(settings) = self.settings() else {
            return path.ok_or_else(|| {
                Error::invalid("program.missing", format!("the program `{name}` was not found"))
                    .with_hint("install it, or give its path, such as `./tool.sh`")
            });
        };
        path.filter(|path| settings.programs.contains(path))
            .ok_or_else(|| denied("policy.program", format!("`{name}` is not listed in `nodes.programs`")))
    }

    /// Checks that a node may open the device file at `path`. Accesses the file system.
    ///
    /// # Errors
    /// Code `policy.device`.
    pub fn check_device(&self, path: &Path) -> Result<()> {
        let Some(settings) = self.settings() else { return Ok(()) };
        // Links such as those in `/dev/v4l/by-id` change when a device is plugged in, so they are resolved now.
        let device = resolve(path);
        if device.is_some() && settings.devices.iter().any(|listed| resolve(listed) == device) {
            return Ok(());
        }
        Err(denied("policy.device", format!("`{}` is not listed in `nodes.devices`", path.display())))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::policy::PolicySettings;

    #[test]
    fn only_listed_programs_start_and_a_link_is_another_program() {
        let folder = tempfile::tempdir().unwrap();
        let shell = NodePolicy::default().check_program(Path::new("sh")).unwrap();
        let link = folder.path().join("sh");
        symlink(&shell, &link).unwrap();
        let settings = PolicySettings { programs: vec!["sh".into()], ..PolicySettings::default() };
        let policy = NodePolicy::new(&settings, None).unwrap();

        assert_eq!(policy.check_program(&shell).unwrap(), shell);
        for refused in [link.as_path(), Path::new("env"), Path::new("/no/such/program")] {
            assert_eq!(policy.check_program(refused).unwrap_err().code(), "policy.program");
        }
        let missing = NodePolicy::default().check_program(Path::new("no-such-program"));
        assert_eq!(missing.unwrap_err().code(), "program.missing");
    }

    #[test]
    fn a_device_is_listed_by_any_of_its_names_even_while_it_is_unplugged() {
        let folder = tempfile::tempdir().unwrap();
        let [device, by_id, other] = ["video0", "by-id", "video1"].map(|name| folder.path().join(name));
        let settings = PolicySettings {
            read: vec![folder.path().into()],
            devices: vec![by_id.clone()],
            ..PolicySettings::default()
        };
        let policy = NodePolicy::new(&settings, None).unwrap();
        policy.check_device(&by_id).unwrap();

        fs::write(&device, "").unwrap();
        symlink(&device, &by_id).unwrap();
        policy.check_device(&device).unwrap();
        assert_eq!(policy.check_device(&other).unwrap_err().code(), "policy.device");
    }
}
