//! Finds out in `/proc` which process owns a connection, and whether a process has ended.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{BufRead, BufReader},
    path::Path,
};

/// Returns the index of the host whose process owns the loopback connection from `port` to `remote_port`.
pub(super) fn connection_owner(port: u16, remote_port: u16, pids: &BTreeMap<u32, usize>) -> Option<usize> {
    let link = format!("socket:[{}]", socket_inode(port, remote_port)?);

    for (pid, index) in pids {
        let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { continue };
        for file in files.flatten() {
            if fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == &*link) {
                return Some(*index);
            }
        }
    }
    None
}

/// Returns whether a process has ended, and its parent has waited for it.
pub(super) fn has_ended(pid: u32) -> bool {
    !Path::new(&format!("/proc/{pid}")).exists()
}

/// Looks a loopback connection up in the kernel's table.
fn socket_inode(port: u16, remote_port: u16) -> Option<String> {
    let addresses = format!(" 0100007F:{port:04X} 0100007F:{remote_port:04X} ");

    // The kernel builds the table while it is read, so stopping at the match saves the rest.
    let table = BufReader::new(File::open("/proc/net/tcp").ok()?);
    for line in table.lines().map_while(Result::ok) {
        // The table has thousands of closed connections, so only the line that matches is split into its fields.
        let Some((_number, connection)) = line.split_once(':') else { continue };
        if let Some(fields) = connection.strip_prefix(&addresses) {
            return fields.split_whitespace().nth(6).map(str::to_owned);
        }
    }
    None
}
