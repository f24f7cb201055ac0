//! Wakes the tasks of a thread from other threads: many at a time.
//!
//! The store answers hundreds of calls at once, from a thread of its own. To wake a task of another
//! thread costs a system call if that thread may be asleep; so the first waker that arrives wakes
//! the thread, and it wakes its tasks by itself.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Wake, Waker};

use isopod_base::lock;
use tokio::sync::Notify;

thread_local! {
    static OWN: OnceCell<Arc<Post>> = const { OnceCell::new() };
}

/// Tasks of a thread that are to be woken.
#[derive(Default)]
struct Post {
    wakers: Mutex<Vec<Waker>>,
    arrived: Notify,
}

impl Post {
    fn lock(&self) -> MutexGuard<'_, Vec<Waker>> {
        lock(&self.wakers)
    }
}

/// Wakes a task by its thread's post.
struct Letter {
    post: Arc<Post>,
    task: Waker,
}

impl Wake for Letter {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut wakers = self.post.lock();
        wakers.push(self.task.clone());
        let is_first = wakers.len() == 1;
        drop(wakers);
        if is_first {
            self.post.arrived.notify_one();
        }
    }
}

/// Wakes this thread's tasks as long as it is polled.
pub(crate) async fn deliver() {
    let post = OWN.with(|own| Arc::clone(own.get_or_init(Arc::default)));
    let mut wakers = Vec::new();
    loop {
        post.arrived.notified().await;
        std::mem::swap(&mut wakers, &mut *post.lock());
        wakers.drain(..).for_each(Waker::wake);
    }
}

/// Waits for something that another thread does. Elsewhere than on a thread that [`deliver`]s it
/// is the same as waiting for it directly.
pub(crate) async fn together<T>(work: impl Future<Output = T>) -> T {
    let Some(post) = OWN.with(|own| own.get().cloned()) else { return work.await };
    let mut work = pin!(work);
    let mut letter: Option<(Waker, Waker)> = None;
    poll_fn(|context| {
        let task = context.waker();
        let waker = match letter.take() {
            Some((same, waker)) if same.will_wake(task) => waker,
            _ => Waker::from(Arc::new(Letter { post: Arc::clone(&post), task: task.clone() })),
        };
        let outcome = work.as_mut().poll(&mut Context::from_waker(&waker));
        letter = Some((task.clone(), waker));
        outcome
    })
    .await
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn tasks_are_woken_from_another_thread() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..100).map(|_| oneshot::channel()).unzip();
        let sum = runtime.block_on(async {
            tokio::spawn(deliver());
            tokio::task::yield_now().await;
            let tasks = receivers.into_iter().map(|answer| tokio::spawn(together(answer)));
            let tasks: Vec<_> = tasks.collect();
            tokio::task::yield_now().await;
            std::thread::spawn(move || {
                senders.into_iter().enumerate().for_each(|(at, sender)| sender.send(at).unwrap());
            });
            let mut sum = 0;
            for task in tasks {
                sum += task.await.unwrap().unwrap();
            }
            sum
        });
        assert_eq!(sum, 99 * 100 / 2);
    }
}
