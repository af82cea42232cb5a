//! Building blocks of the conformance suites: named checks, and a `join_all` that needs no async runtime.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
};

/// A running check. It panics if a rule is violated.
pub type CheckFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A named check, which has exclusive use of its subject `T`.
pub type Check<T> = (&'static str, fn(T) -> CheckFuture);

/// Polls `futures` concurrently in one task and returns their results.
pub(super) async fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut futures: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    poll_fn(|cx| {
        for (future, result) in &mut futures {
            if result.is_none()
                && let Poll::Ready(output) = future.as_mut().poll(cx)
            {
                *result = Some(output);
            }
        }
        if futures.iter().all(|(_, result)| result.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    futures.into_iter().filter_map(|(_, result)| result).collect()
}

/// Builds a list of checks from `async fn`s of the calling module, each under its function name.
macro_rules! checks {
    ($subject:ty: $($check:ident),* $(,)?) => {
        &[$((stringify!($check), |subject: $subject| Box::pin($check(subject)))),*]
    };
}
pub(super) use checks;
