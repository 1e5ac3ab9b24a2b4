//! Channel for the first failure of a store, after which the process must exit.

use tokio::sync::watch;

/// Reports the reason of a failure. Only the first reason is kept, because later ones may follow
/// from it.
pub fn report(failure: &watch::Sender<Option<String>>, why: impl FnOnce() -> String) {
    failure.send_if_modified(|reason| {
        let first = reason.is_none();
        if first {
            *reason = Some(why());
        }
        first
    });
}

/// Waits for the reason of a failure. Returns `None` if the sender is gone.
///
/// The reason is cloned, because a borrow from the channel blocks the sender, and another borrow by
/// the same task would then wait behind the sender forever.
pub async fn wait(failure: &mut watch::Receiver<Option<String>>) -> Option<String> {
    let failed = failure.wait_for(Option::is_some).await;
    failed.ok().and_then(|failed| failed.clone())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A failing store reports more than once, and receivers read the channel again.
    #[tokio::test]
    async fn failure_can_be_received_again() {
        let (sender, mut failure) = watch::channel(None);
        sender.send_replace(Some("the disk".to_owned()));
        let received = wait(&mut failure).await;
        let (done, sent) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            sender.send_replace(Some("the disk, again".to_owned()));
            done.send(()).unwrap();
        });
        let sent = sent.recv_timeout(Duration::from_secs(20));
        assert!(sent.is_ok(), "the sender waits for whoever has heard it");
        assert_eq!(received.as_deref(), Some("the disk"));
        assert_eq!(failure.borrow().as_deref(), Some("the disk, again"));
    }
}
