//! The tests are one program, because each program links the whole host.

mod documents;
mod errors;
mod flows;
mod host;
mod journal;
mod names;
mod ports;
mod runtimes;
mod stored;
mod values;
mod workers;
