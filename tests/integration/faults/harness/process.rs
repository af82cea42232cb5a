//! Finds the process that owns a connection, in `/proc`.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{BufRead, BufReader},
};

/// Returns the index of the host whose process owns the loopback connection from `port` to `remote_port`.
pub(super) fn connection_owner(port: u16, remote_port: u16, pids: &BTreeMap<u32, usize>) -> Option<usize> {
    // The kernel builds the table while it is read, so stopping at the match saves the rest.
    let connections = BufReader::new(File::open("/proc/net/tcp").ok()?);
    let local = format!("0100007F:{port:04X}");
    let remote = format!("0100007F:{remote_port:04X}");
    let inode = connections.lines().map_while(Result::ok).find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let is_match = fields.next()? == local && fields.next()? == remote;
        fields.nth(6).filter(|_| is_match).map(str::to_owned)
    })?;
    let link = format!("socket:[{inode}]");
    pids.iter().find_map(|(pid, index)| {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
        files
            .any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == &*link))
            .then_some(*index)
    })
}
