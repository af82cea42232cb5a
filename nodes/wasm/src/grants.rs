//! Limits the grants of a module to what the node policy allows.

use kailash_core::{Error, Result, Services};
use kailash_functions::Grants;
use kailash_nodes_kit::{files::WorkDir, policy::NodePolicy};

/// Checks that `grants` give no more than the node policy in `services` allows. Returns them with each folder as an
/// absolute path without symlinks. Blocks.
///
/// # Errors
/// Codes `policy.file`, `policy.host` and `policy.address`; an I/O error for a folder that does not exist.
pub fn check_grants(grants: &Grants, services: &Services) -> Result<Grants> {
    let policy = NodePolicy::of(services);
    let base = services.get::<WorkDir>().cloned().unwrap_or_default();
    let mut checked = grants.clone();
    for folder in &mut checked.folders {
        if folder.path.as_os_str().is_empty() {
            return Err(Error::invalid("file.path", "the path is empty").at("grants.folders"));
        }
        let path = base.0.join(&folder.path);
        // First, so that an error does not reveal which forbidden paths exist.
        policy.check_tree(&path, folder.writable)?;
        folder.path = path.canonicalize().map_err(|error| Error::io(&path, error))?;
        // A symlink may have changed in between.
        policy.check_tree(&folder.path, folder.writable)?;
        if !folder.path.is_dir() {
            return Err(Error::io(&path, std::io::ErrorKind::NotADirectory.into()));
        }
    }
    grants.hosts.iter().try_for_each(|host| policy.check_host_pattern(host))?;
    Ok(checked)
}
