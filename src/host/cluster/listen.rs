//! Listening for the peers of a cluster.

use std::{net::SocketAddr, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_edge::coordination::{Coordinator, net::serve_connection};
use tokio::{net::TcpListener, sync::Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::AGAIN;
use crate::host::PeerTls;

/// How many peers may be connected at a time.
const CONNECTIONS: usize = 256;

pub(super) async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr)> {
    let unbound = |error: std::io::Error| {
        Error::new(ErrorKind::Unavailable, "cluster.bind", format!("{address}: {error}"))
            .with_retry(Retry::Never)
            .with_hint("is the port taken? `cluster.listen` says another one")
    };
    let listener = TcpListener::bind(address).await.map_err(unbound)?;
    let bound = listener.local_addr().map_err(unbound)?;
    Ok((listener, bound))
}

/// Answers peers, over TLS if there is `tls`.
pub(super) async fn listen(
    listener: TcpListener,
    tls: Option<PeerTls>,
    coordinator: Coordinator,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    let answering = Arc::new(coordinator);
    loop {
        // The semaphore is never closed.
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let (wire, from) = match listener.accept().await {
            Ok(taken) => taken,
            Err(error) => {
                tracing::warn!(%error, "a peer could not be taken");
                tokio::time::sleep(AGAIN).await;
                continue;
            }
        };
        if let Err(error) = wire.set_nodelay(true) {
            tracing::debug!(%error, "a peer is gone already");
            continue;
        }
        let (tls, answering) = (tls.clone(), Arc::clone(&answering));
        let serving = async move {
            match tls {
                None => serve_connection(wire, answering).await,
                Some(tls) => match tls.accept(wire).await {
                    Ok(wire) => serve_connection(wire, answering).await,
                    Err(error) => tracing::debug!(%from, %error, "a stranger was turned away"),
                },
            }
            drop(place);
        };
        tasks.spawn(stop.clone().run_until_cancelled_owned(serving));
    }
}
