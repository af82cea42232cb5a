//! A future wrapper that avoids polling the idle branches of a `select!` for each item.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures_util::task::AtomicWaker;

/// Runs `future`, but polls it only after its own waker was woken. `select!` polls all its branches whenever one wakes the
/// task, and most polls take a lock.
pub(in crate::flow) async fn when_woken<F: Future>(future: F) -> F::Output {
    let branch = Arc::new(BranchWaker { is_woken: AtomicBool::new(true), task: AtomicWaker::new() });
    let mut future = pin!(future);
    let waker = Waker::from(Arc::clone(&branch));
    poll_fn(|cx| {
        branch.task.register(cx.waker());
        if branch.is_woken.swap(false, SeqCst) {
            future.as_mut().poll(&mut Context::from_waker(&waker))
        } else {
            Poll::Pending
        }
    })
    .await
}

struct BranchWaker {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for BranchWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::{sync::oneshot, task::yield_now};

    use super::*;

    #[tokio::test]
    async fn branch_is_not_polled_when_another_branch_wakes() {
        let (sender, mut receiver) = oneshot::channel();
        let mut polls = 0;
        let idle = when_woken(poll_fn(|cx| {
            polls += 1;
            receiver.poll_unpin(cx)
        }));
        let busy = async {
            for _ in 0..100 {
                yield_now().await;
            }
            sender.send(7).unwrap();
        };
        assert_eq!(tokio::join!(idle, busy).0, Ok(7));
        assert_eq!(polls, 2);
    }
}
