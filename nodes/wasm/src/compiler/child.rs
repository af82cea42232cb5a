//! The child's side of a compilation.

use std::{
    fs,
    io::{self, Read, Write},
    process::{self, ExitCode},
    thread,
};

use kailash_functions::sandbox;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{CompileRequest, EXIT_INVALID};

/// Compiles the module that a [`ModuleCompiler`](super::ModuleCompiler) sends to this process, and returns the status
/// to exit with. It limits the whole process, which must do nothing else.
///
/// # Errors
/// Fails if stdin holds no request, or a limit cannot be set.
pub fn compile_for_parent() -> io::Result<ExitCode> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let request: CompileRequest = serde_json::from_str(&line)?;
    // Unlike elapsed time, CPU time does not refuse a module for good because the machine was busy.
    for (resource, limit) in
        [(Resource::Cpu, request.cpu_s), (Resource::Data, request.memory_bytes), (Resource::Core, 0)]
    {
        setrlimit(resource, Rlimit { current: Some(limit), ..getrlimit(resource) })?;
    }
    // If the machine has less memory than the limit, Linux kills this process and not its parent.
    drop(fs::write("/proc/self/oom_score_adj", "1000"));

    let mut code = vec![0; request.code_bytes];
    io::stdin().read_exact(&mut code)?;
    // The input ends with the parent, even if that is killed.
    thread::Builder::new().spawn(|| {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        process::exit(1);
    })?;
    match sandbox::fill_cache(&code, request.counts_fuel, request.cache_folder.as_deref()) {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(reason) => write!(io::stderr(), "{reason}").map(|()| EXIT_INVALID.into()),
    }
}
