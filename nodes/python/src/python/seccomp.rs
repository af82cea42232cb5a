//! The seccomp allowlist of a restricted worker; all other system calls fail with `EPERM`.

use std::collections::BTreeMap;

use libc::c_long;
use seccompiler::SeccompCmpArgLen::{Dword, Qword};
use seccompiler::SeccompCmpOp::{Eq, MaskedEq};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCondition, SeccompFilter, SeccompRule, TargetArch,
    sock_filter,
};

/// The number of the system call that installs a filter.
pub(super) const INSTALL: i64 = libc::SYS_seccomp;

/// System calls allowed with any arguments: those on the process's own descriptors, memory, clocks and threads.
/// Landlock controls which paths can be opened.
const ALLOWED: &[c_long] = &[
    // Open descriptors and permitted files.
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_pread64,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_pwrite64,
    libc::SYS_close,
    libc::SYS_close_range,
    libc::SYS_lseek,
    libc::SYS_dup,
    libc::SYS_dup3,
    libc::SYS_pipe2,
    libc::SYS_openat,
    libc::SYS_fstat,
    libc::SYS_newfstatat,
    libc::SYS_statx,
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
    libc::SYS_readlinkat,
    libc::SYS_getcwd,
    libc::SYS_getdents64,
    // Waiting for descriptors.
    libc::SYS_ppoll,
    libc::SYS_pselect6,
    libc::SYS_epoll_create1,
    libc::SYS_epoll_ctl,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_eventfd2,
    // The two ends of a socket pair.
    libc::SYS_recvfrom,
    libc::SYS_getsockname,
    libc::SYS_getpeername,
    libc::SYS_getsockopt,
    libc::SYS_shutdown,
    // Memory.
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_madvise,
    libc::SYS_membarrier,
    // Threads.
    libc::SYS_futex,
    libc::SYS_set_robust_list,
    libc::SYS_set_tid_address,
    libc::SYS_rseq,
    libc::SYS_sched_yield,
    libc::SYS_sched_getaffinity,
    libc::SYS_getcpu,
    libc::SYS_exit,
    libc::SYS_exit_group,
    // Signal handling.
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_restart_syscall,
    // Clocks, randomness and process information.
    libc::SYS_clock_gettime,
    libc::SYS_clock_getres,
    libc::SYS_clock_nanosleep,
    libc::SYS_nanosleep,
    libc::SYS_gettimeofday,
    libc::SYS_getrandom,
    libc::SYS_getpid,
    libc::SYS_getppid,
    libc::SYS_gettid,
    libc::SYS_getuid,
    libc::SYS_geteuid,
    libc::SYS_getgid,
    libc::SYS_getegid,
    libc::SYS_getrusage,
    libc::SYS_times,
    libc::SYS_sysinfo,
    libc::SYS_uname,
];

/// Legacy variants of the calls above that only this architecture has.
#[cfg(target_arch = "x86_64")]
const ALLOWED_ON_ARCH: &[c_long] = &[
    libc::SYS_open,
    libc::SYS_stat,
    libc::SYS_lstat,
    libc::SYS_access,
    libc::SYS_readlink,
    libc::SYS_dup2,
    libc::SYS_pipe,
    libc::SYS_poll,
    libc::SYS_select,
    libc::SYS_epoll_create,
    libc::SYS_epoll_wait,
    libc::SYS_time,
];
#[cfg(not(target_arch = "x86_64"))]
const ALLOWED_ON_ARCH: &[c_long] = &[];

/// Descriptor commands; those that let a descriptor send signals (`F_SETOWN`, `F_SETSIG`) are not here.
const FCNTL: [i32; 7] = [
    libc::F_DUPFD,
    libc::F_DUPFD_CLOEXEC,
    libc::F_GETFD,
    libc::F_SETFD,
    libc::F_GETFL,
    libc::F_SETFL,
    libc::F_GETPIPE_SZ,
];

/// Allowed ioctls: terminal queries, the number of readable bytes, and flags that `fcntl` can also set.
const IOCTL: [libc::Ioctl; 6] =
    [libc::TCGETS, libc::TIOCGWINSZ, libc::FIONREAD, libc::FIONBIO, libc::FIOCLEX, libc::FIONCLEX];

/// Flags of `clone` that must not be set: new namespaces and tracing.
const CLONE_DENIED: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_PTRACE
    | libc::CLONE_IO;

/// Returns the filter for the worker process `pid` in the kernel's format.
///
/// # Errors
///
/// The missing feature, if there is no filter for this architecture.
pub(super) fn program(pid: u32) -> Result<Vec<u8>, String> {
    if !cfg!(any(target_arch = "x86_64", target_arch = "aarch64")) {
        return Err(format!("a system call filter for {}", std::env::consts::ARCH));
    }
    let filter = compile(pid).map_err(|error| format!("a system call filter: {error}"))?;
    Ok(without_clone3(filter).iter().flat_map(bytes_of).collect())
}

fn compile(pid: u32) -> Result<BpfProgram, BackendError> {
    let arch: TargetArch = std::env::consts::ARCH.try_into()?;
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> =
        ALLOWED.iter().chain(ALLOWED_ON_ARCH).map(|number| (*number, Vec::new())).collect();

    let int = |index, operator, value: i32| {
        SeccompCondition::new(index, Dword, operator, u64::from(value.cast_unsigned()))
    };
    let null = |index| SeccompCondition::new(index, Qword, Eq, 0);

    // Only threads: `CLONE_THREAD` is set and no denied flag is.
    let thread_flags = (libc::CLONE_THREAD | CLONE_DENIED).cast_unsigned();
    let thread = int(0, MaskedEq(thread_flags.into()), libc::CLONE_THREAD)?;
    rules.insert(libc::SYS_clone, vec![SeccompRule::new(vec![thread])?]);

    // Signals only to its own threads.
    let own_process = SeccompCondition::new(0, Dword, Eq, pid.into())?;
    rules.insert(libc::SYS_tgkill, vec![SeccompRule::new(vec![own_process])?]);

    // It may only read limits, and only its own.
    rules.insert(libc::SYS_prlimit64, vec![SeccompRule::new(vec![int(0, Eq, 0)?, null(2)?])?]);

    // Names of its threads.
    rules.insert(
        libc::SYS_prctl,
        vec![
            SeccompRule::new(vec![int(0, Eq, libc::PR_SET_NAME)?])?,
            SeccompRule::new(vec![int(0, Eq, libc::PR_GET_NAME)?])?,
        ],
    );

    // An event loop wakes itself through a socket pair. A stream pair cannot reach anything else. A datagram socket
    // could send to another address; `sendto` with an address is denied for streams too.
    let kind = !(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK).cast_unsigned();
    let pair = vec![int(0, Eq, libc::AF_UNIX)?, int(1, MaskedEq(kind.into()), libc::SOCK_STREAM)?];
    rules.insert(libc::SYS_socketpair, vec![SeccompRule::new(pair)?]);
    rules.insert(libc::SYS_sendto, vec![SeccompRule::new(vec![null(4)?])?]);

    let commands = FCNTL.map(|command| SeccompRule::new(vec![int(1, Eq, command)?]));
    rules.insert(libc::SYS_fcntl, commands.into_iter().collect::<Result<_, _>>()?);
    let commands = IOCTL.map(|command| {
        SeccompRule::new(vec![SeccompCondition::new(1, Dword, Eq, u64::from(command as u32))?])
    });
    rules.insert(libc::SYS_ioctl, commands.into_iter().collect::<Result<_, _>>()?);

    let deny = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    SeccompFilter::new(rules, deny, SeccompAction::Allow, arch)?.try_into()
}

/// Makes `clone3` fail with `ENOSYS`, because a filter cannot inspect its flags. The C library then falls back to
/// `clone`, whose flags the filter can inspect.
fn without_clone3(filter: BpfProgram) -> BpfProgram {
    const LOAD_NUMBER: sock_filter =
        sock_filter { code: (libc::BPF_LD | libc::BPF_W | libc::BPF_ABS) as u16, jt: 0, jf: 0, k: 0 };
    let is_clone3 = sock_filter {
        code: (libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K) as u16,
        jt: 0,
        jf: 1,
        k: libc::SYS_clone3 as u32,
    };
    let return_enosys = sock_filter {
        code: (libc::BPF_RET | libc::BPF_K) as u16,
        jt: 0,
        jf: 0,
        k: u32::from(SeccompAction::Errno(libc::ENOSYS.cast_unsigned())),
    };
    [LOAD_NUMBER, is_clone3, return_enosys].into_iter().chain(filter).collect()
}

fn bytes_of(instruction: &sock_filter) -> [u8; 8] {
    let [code0, code1] = instruction.code.to_ne_bytes();
    let [k0, k1, k2, k3] = instruction.k.to_ne_bytes();
    [code0, code1, instruction.jt, instruction.jf, k0, k1, k2, k3]
}
