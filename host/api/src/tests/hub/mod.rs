//! The hub of a real host. Each test runs on SQLite and on PostgreSQL.

/// Declares a test on each database for each `async fn NAME(Backend)`.
macro_rules! on_both_databases {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[tokio::test]
            async fn sqlite() {
                Box::pin(super::$name($crate::tests::hub::support::Backend::Sqlite)).await;
            }

            mod needs_postgres {
                #[tokio::test]
                async fn postgres() {
                    Box::pin(super::super::$name($crate::tests::hub::support::Backend::Postgres)).await;
                }
            }
        }
    )*};
}

mod enrolment;
mod entries;
mod health;
mod pipelines;
mod processes;
mod requests;
mod results;
mod sets;
mod simulated_device;
mod storage;
mod support;
