//! Sandboxes a worker: restricts its paths, sets resource limits and verifies the seccomp filter.

use std::io;

use kailash_nodes_kit::python_settings::PythonSettings;

use super::interpreter::Interpreter;
use super::{PythonError, Sandbox};

/// Directories that contain programs and their shared libraries.
#[cfg(target_os = "linux")]
const LIBRARIES: [&str; 8] =
    ["/lib", "/lib32", "/lib64", "/usr/lib", "/usr/lib64", "/usr/local/lib", "/nix/store", "/gnu/store"];
/// Additional paths that every interpreter may read.
#[cfg(target_os = "linux")]
const COMMON_PATHS: [&str; 4] = ["/etc/ld.so.cache", "/etc/localtime", "/usr/share/zoneinfo", "/dev/urandom"];
/// The descriptor limit of a restricted worker. Its pipes are descriptors 200 and 201.
#[cfg(target_os = "linux")]
const MAX_DESCRIPTORS: u64 = 256;

fn unavailable(missing: impl Into<String>) -> PythonError {
    PythonError::SandboxUnavailable { missing: missing.into() }
}

/// Restricts this thread and its children to the paths that Python needs.
#[cfg(target_os = "linux")]
pub(super) fn confine_this_thread(interpreter: &Interpreter) -> Result<(), PythonError> {
    use landlock::RulesetStatus;

    if let Some(module) = interpreter.lacking.first() {
        return Err(unavailable(format!("the {module} module of {}", interpreter.executable.display())));
    }
    let status = restrict(interpreter).map_err(|error| unavailable(format!("landlock: {error}")))?;
    if status.ruleset == RulesetStatus::NotEnforced {
        return Err(unavailable("landlock (in the kernel since Linux 5.13)"));
    }
    if !status.no_new_privs {
        return Err(unavailable("no_new_privs"));
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn restrict(interpreter: &Interpreter) -> Result<landlock::RestrictionStatus, landlock::RulesetError> {
    use landlock::{
        ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, Scope, path_beneath_rules,
    };

    // Request all restrictions of the newest supported ABI. An older kernel enforces a subset, which always includes
    // opening files. The system call filter denies the rest in any case.
    let abi = ABI::V9;
    let read = AccessFs::ReadFile | AccessFs::ReadDir;
    Ruleset::default()
        .handle_access(AccessFs::from_all(abi))?
        .handle_access(AccessNet::from_all(abi))?
        .scope(Scope::from_all(abi))?
        .create()?
        .add_rules(path_beneath_rules(&interpreter.readable, read))?
        .add_rules(path_beneath_rules(COMMON_PATHS, read))?
        .add_rules(path_beneath_rules(LIBRARIES, read | AccessFs::Execute))?
        .add_rules(path_beneath_rules([&interpreter.executable], read | AccessFs::Execute))?
        .add_rules(path_beneath_rules(["/dev/null"], AccessFs::ReadFile | AccessFs::WriteFile))?
        .restrict_self()
}

/// Limits the memory of the process `pid`, and also the files of a restricted worker.
#[cfg(target_os = "linux")]
pub(super) fn limit(pid: u32, confinement: Sandbox, settings: &PythonSettings) -> io::Result<()> {
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let pid = pid.ok_or_else(|| io::Error::other("the worker has no process id"))?;
    let bound = |resource, requested: u64| {
        // The worker inherited the limits of this process, which it may not exceed.
        let max = getrlimit(resource).maximum.map_or(requested, |maximum| maximum.min(requested));
        prlimit(Some(pid), resource, Rlimit { current: Some(max), maximum: Some(max) }).map(drop)
    };
    bound(Resource::As, settings.memory)?;
    bound(Resource::Core, 0)?;
    if confinement == Sandbox::Restricted {
        bound(Resource::Fsize, 0)?;
        bound(Resource::Nofile, MAX_DESCRIPTORS)?;
    }
    Ok(())
}

/// Verifies with the kernel that the process `pid` has `no_new_privs` and a seccomp filter.
#[cfg(target_os = "linux")]
pub(super) fn verify(pid: u32) -> Result<(), PythonError> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))
        .map_err(|error| unavailable(format!("/proc to verify the sandbox: {error}")))?;
    for (field, expected) in [("NoNewPrivs", "1"), ("Seccomp", "2")] {
        let found = status.lines().filter_map(|line| line.split_once(':')).find(|(name, _)| *name == field);
        if found.map(|(_, value)| value.trim()) != Some(expected) {
            return Err(unavailable(format!("a sandboxed worker: its {field} is not {expected}")));
        }
    }
    Ok(())
}

/// Returns the resident memory of the process `pid` in bytes, if the kernel reports it.
#[cfg(target_os = "linux")]
pub(super) fn memory_in_use(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim_end().parse().ok()?;
    Some(kibibytes << 10)
}

/// Returns the system call number and the program that the worker needs to install the filter.
#[cfg(target_os = "linux")]
pub(super) fn filter(pid: u32) -> Result<(i64, Vec<u8>), PythonError> {
    let program = super::seccomp::program(pid).map_err(unavailable)?;
    Ok((super::seccomp::INSTALL, program))
}

#[cfg(not(target_os = "linux"))]
mod unsupported {
    use super::*;

    const NEEDED: &str = "landlock and seccomp, which only Linux has";

    pub(in super::super) fn confine_this_thread(_: &Interpreter) -> Result<(), PythonError> {
        Err(unavailable(NEEDED))
    }

    pub(in super::super) fn limit(_: u32, _: Sandbox, _: &PythonSettings) -> io::Result<()> {
        Ok(())
    }

    pub(in super::super) fn verify(_: u32) -> Result<(), PythonError> {
        Err(unavailable(NEEDED))
    }

    pub(in super::super) fn memory_in_use(_: u32) -> Option<u64> {
        None
    }

    pub(in super::super) fn filter(_: u32) -> Result<(i64, Vec<u8>), PythonError> {
        Err(unavailable(NEEDED))
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) use unsupported::{confine_this_thread, filter, limit, memory_in_use, verify};
