//! Entry point of the `kailash` command.

/// Values are many small allocations, which often end on another thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    kailash::cli::main()
}
