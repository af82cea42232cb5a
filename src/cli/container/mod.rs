//! What the program needs in a container, which has no shell and no init process.

pub(super) mod files;
pub(super) mod first_key;
pub(super) mod health;
pub(super) mod init;
pub(super) mod start;
