//! Entry point of the `kailash` command.

fn main() -> std::process::ExitCode {
    kailash::cli::main()
}
