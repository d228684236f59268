//! The background loop that reloads certificate files, and verifies the peers of open connections again.
use proconsul_tls::{Tls, watch};
use tokio::time::{sleep, timeout};

/// Reloads the files of `tls` whenever they change, and calls `recheck` after each reload. This function never returns.
///
/// `recheck` is also called periodically, because a certificate can expire without any file changing. `tls` is `None` for a user-supplied
/// rustls configuration, which has nothing to reload.
pub(crate) async fn follow<F: Future<Output = ()>>(tls: Option<Tls>, recheck: impl Fn() -> F) {
    let mut reloads = tls.as_ref().map(Tls::reloads);
    let files = async {
        if let Some(tls) = tls.clone().filter(|tls| !tls.files().is_empty()) {
            watch::watch(tls, watch::EVERY).await;
        }
    };
    let peers = async {
        loop {
            match &mut reloads {
                Some(reloads) => drop(timeout(watch::EVERY, reloads.changed()).await),
                None => sleep(watch::EVERY).await,
            }
            recheck().await;
        }
    };
    tokio::join!(files, peers);
}
