//! The `kailash` command line with one more node type, `Vat`.

use std::process::ExitCode;

/// The inputs of the node type `Vat`.
#[kailash::data]
struct Vat {
    /// The price without tax.
    net: f64,
    /// The tax rate, such as 0.25.
    rate: f64,
}

fn main() -> ExitCode {
    kailash::cli::main_with(|registry| {
        registry.function("Vat", |Vat { net, rate }: Vat| net * rate)?.pure();
        Ok(())
    })
}
