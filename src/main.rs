//! Entry point of the `kailash` command.

mod cli;

fn main() -> std::process::ExitCode {
    cli::main()
}
