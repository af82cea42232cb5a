//! What the program needs in a container, which has no shell and no init process.

pub(crate) mod files;
pub(crate) mod first_key;
pub(crate) mod health;
pub(crate) mod init;
pub(crate) mod start;
