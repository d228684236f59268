//! When the certificate files, and the peers of open connections, are checked again.
use proconsul_tls::{Tls, watch};
use tokio::time::{sleep, timeout};

/// Reloads the files of `tls` when they change. Runs `recheck` after each reload, and as often as the files are checked, because
/// certificates expire. `tls` is `None` for a rustls configuration. It never returns.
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
