use std::sync::mpsc::{Receiver, Sender, channel};

use super::*;

const PATIENCE: Duration = Duration::from_secs(60);

/// Saves with a write that announces each attempt, and then hangs until the test sends its result.
fn scripted(saver: &Saver) -> (Saving, Receiver<()>, Sender<io::Result<()>>) {
    let (announce, attempts) = channel();
    let (results, result) = channel();
    let saving = saver.save(move || {
        announce.send(()).unwrap();
        result.recv().unwrap()
    });
    (saving, attempts, results)
}

#[test]
fn a_failed_write_is_reported_and_repeated_by_the_timer_or_by_the_drop() {
    for is_dropped in [false, true] {
        let saver = Saver::new("test");
        let (saving, attempts, results) = scripted(&saver);
        results.send(Err(io::Error::other("full"))).unwrap();
        assert_eq!(saving.wait_blocking(PATIENCE), Err(NotSaved::Failed("full".into())));
        assert!(!saver.is_saved());
        results.send(Ok(())).unwrap();
        if is_dropped {
            drop(saver);
        }
        (0..2).for_each(|_| attempts.recv_timeout(PATIENCE).unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_write_holds_no_caller_and_only_the_latest_write_follows_it() {
    let saver = Saver::new("test");
    let (_, attempts, results) = scripted(&saver);
    attempts.recv().unwrap();
    let replaced = saver.save(|| unreachable!("a newer write replaces this write"));
    assert_eq!(replaced.wait(SAVE_WAIT_MAX).await, Err(NotSaved::Slow(SAVE_WAIT_MAX)));
    saver.save(|| Ok(()));
    results.send(Err(io::Error::other("broken"))).unwrap();
    assert_eq!(replaced.wait_blocking(PATIENCE), Ok(()));
    assert!(saver.is_saved());
}
