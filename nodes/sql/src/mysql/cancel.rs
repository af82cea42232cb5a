//! Ends the session of a dropped connection on the server.
//!
//! A server notices a closed connection only when it next writes to it. Until then a statement runs, holds its locks, and
//! may commit. So a second connection kills the session.

use std::time::Duration;

use futures_util::{FutureExt, future::BoxFuture};
use sqlx::{
    AssertSqlSafe, ConnectOptions, Connection as _, Executor, MySqlConnection, Row,
    mysql::MySqlConnectOptions,
};
use tokio::{runtime::Handle, time::timeout};

/// The time allowed for ending a session.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// Identifies a session by a named lock that it holds. After a restart or a failover, its number would belong to another
/// session.
#[derive(Clone)]
pub(super) struct SessionHandle {
    options: MySqlConnectOptions,
    lock: String,
}

impl SessionHandle {
    /// Marks the session of `connection` with `unique_name`. A cluster without named locks cannot kill it later.
    pub(super) async fn register(
        connection: &mut MySqlConnection,
        options: MySqlConnectOptions,
        unique_name: &str,
    ) -> Self {
        let lock = format!("kailash-{unique_name}");
        if let Err(error) = sqlx::query("DO GET_LOCK(?, 0)").bind(lock.as_str()).execute(connection).await {
            tracing::debug!(target: "kailash_nodes::sql::mysql", %error, "the server has no named locks");
        }
        Self { options, lock }
    }

    /// Kills the session if it still exists, which rolls back its statement.
    pub(super) fn kill_in_background(&self) {
        spawn(self.clone().kill().boxed());
    }

    async fn kill(self) -> sqlx::Result<()> {
        let mut connection = self.options.connect().await?;
        let holder = sqlx::query("SELECT IS_USED_LOCK(?)").bind(self.lock.as_str());
        let session: Option<u64> = holder.fetch_one(&mut connection).await?.try_get_unchecked(0)?;
        if let Some(session) = session {
            connection.execute(AssertSqlSafe(format!("KILL CONNECTION {session}"))).await?;
        }
        connection.close().await
    }
}

/// Logs out. Otherwise the server logs a warning about an aborted connection.
pub(super) fn close_in_background(connection: MySqlConnection) {
    spawn(connection.close().boxed());
}

fn spawn(ending: BoxFuture<'static, sqlx::Result<()>>) {
    let Ok(executor) = Handle::try_current() else { return };
    executor.spawn(async move {
        if let Ok(Err(error)) = timeout(END_TIMEOUT, ending).await {
            tracing::debug!(target: "kailash_nodes::sql::mysql", %error, "cannot end a MySQL session");
        }
    });
}
