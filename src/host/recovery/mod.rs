//! Backups of a data folder, and the return of a host from one.

mod origin;

pub(super) use self::origin::mark_if_copied;
