//! A tamper-evident, append-only audit log.

mod chain;
mod file;
mod node;
mod redact;
mod service;
#[cfg(test)]
mod tests;

pub use node::AuditLog;
pub use service::AuditLogs;
