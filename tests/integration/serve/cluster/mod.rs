//! Members of a cluster that run as processes of the program.

mod lifecycle;
mod tls;
