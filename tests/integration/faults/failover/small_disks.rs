//! Small file systems for the copies of placed flows. They outlive the processes of the hosts.

use std::{
    fs::{self, File},
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
    process::Stdio,
};

use tokio::{
    io::AsyncReadExt,
    process::{Child, Command},
};

use super::scenario::host_name;

/// Mounts a file system on each argument, and keeps the namespace until its input closes. A disk holds two segments of
/// every ledger twice.
const MOUNT_SCRIPT: &str =
    r#"set -e; for folder; do mount -t tmpfs -o size=128m none "$folder"; done; echo; exec cat"#;

/// A mount namespace in which `placed/` of each host's data folder is a file system of its own.
pub(super) struct SmallDisks {
    /// The process that keeps the namespace alive.
    holder: Child,
    folders: Vec<PathBuf>,
}

impl SmallDisks {
    /// Mounts the disks of `count` hosts whose data folders are in `root`.
    pub(super) async fn mount(root: &Path, count: usize) -> Self {
        let folders: Vec<_> = (0..count).map(|index| root.join(host_name(index)).join("placed")).collect();
        folders.iter().try_for_each(fs::create_dir_all).unwrap();
        let mut command = Command::new("unshare");
        command
            .arg(if is_root() { "-m" } else { "-rm" })
            .args(["sh", "-c", MOUNT_SCRIPT, "sh"])
            .args(&folders);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut holder = command.spawn().expect("install the package util-linux");
        holder.stdout.as_mut().unwrap().read_u8().await.expect("the disks are mounted");
        Self { holder, folders }
    }

    /// Returns the wrapper that starts a program in the namespace.
    pub(super) fn wrapper(&self) -> Vec<String> {
        let pid = self.holder.id().unwrap().to_string();
        let user: &[&str] = if is_root() { &[] } else { &["--user", "--preserve-credentials"] };
        [&["nsenter", "--target", pid.as_str(), "--mount"], user]
            .concat()
            .into_iter()
            .map(str::to_owned)
            .collect()
    }

    /// Fills the disk of `host` until the returned file is dropped. The file has no name, so the host cannot delete it.
    pub(super) fn fill(&self, host: usize) -> File {
        let root = PathBuf::from(format!("/proc/{}/root", self.holder.id().unwrap()));
        let mut ballast =
            tempfile::tempfile_in(root.join(self.folders[host].strip_prefix("/").unwrap())).unwrap();
        let block = vec![1; 1 << 20];
        let error = (0..=128).find_map(|_| ballast.write_all(&block).err()).expect("the disk is small");
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        ballast
    }
}

fn is_root() -> bool {
    rustix::process::getuid().is_root()
}
