//! Reloads certificates when their files change.
//!
//! The files are polled, because file notifications miss some kinds of replacement: a rename over the file, a changed
//! symlink two folders up (as in Kubernetes' mounted secrets), and changes on network file systems. [`Watch::look`]
//! performs one check, and `watch` calls it on a timer.
use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use proconsul_types::internal::metric;
use tokio::{
    task,
    time::{Instant, MissedTickBehavior, interval},
};

use crate::{LoadError, Tls, error_text::date_of, expiry::Urgency};

/// The default interval at which the certificate files are polled for changes.
pub const EVERY: Duration = Duration::from_secs(5);
/// The shortest interval at which the certificate files are polled for changes.
pub const EVERY_MIN: Duration = Duration::from_millis(10);
/// Interval between warnings that a certificate expires soon.
pub const SAY_SOON_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

/// Checks the files of `tls` at the interval `every`, and reloads them when they change.
///
/// It also updates the expiry metric, and logs reloads and approaching expiries. The future never completes, so drop it
/// to stop watching. A reload that has already begun still finishes.
pub async fn watch(tls: Tls, every: Duration) {
    let mut watch = Watch::new(tls.clone());
    let mut ticks = interval(every.max(EVERY_MIN));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut warned_at: Option<Instant> = None;
    tls.log_concerns(true);
    // Set the certificate expiry gauge before the first poll of the files, so that the first metrics scrape of a new server has it.
    if report(&tls, SystemTime::now(), true) {
        warned_at = Some(Instant::now());
    }
    loop {
        ticks.tick().await;
        // The files may be on a network, so reading them may block.
        let looked = task::spawn_blocking(move || {
            let look = watch.look();
            (watch, look)
        });
        let Ok((same, look)) = looked.await else {
            tracing::error!(
                "the watch on the certificate files has failed and stopped, so their changes are no longer noticed"
            );
            return;
        };
        watch = same;
        match look {
            Look::Same | Look::Settling => {}
            Look::Reloaded => {
                tracing::info!("certificates reloaded: new handshakes take them");
                warned_at = None;
            }
            Look::Mended => tracing::info!("the certificates' files are again as they were loaded"),
            Look::Failed(error) => {
                let error = if tls.is_of_service() { error.fault.for_service() } else { error.to_string() };
                tracing::error!(%error, "certificates not reloaded: the old certificates stay in use until the files are valid");
            }
        }
        let warn = warned_at.is_none_or(|reported| reported.elapsed() >= SAY_SOON_EVERY);
        if report(&tls, SystemTime::now(), warn) {
            warned_at = Some(Instant::now());
        }
    }
}

/// Updates the expiry metric and, if `warn`, warns of certificates that expire soon. Returns true if it warned.
fn report(tls: &Tls, now: SystemTime, warn: bool) -> bool {
    let node = tls.settings().node_name;
    let mut reported = false;
    for expiry in tls.expires() {
        let Some(urgency) = tls.expiry_thresholds().urgency(&expiry, now) else { continue };
        let listener = expiry.place.as_str();
        metrics::gauge!(metric::AGENT_TLS_CERT_EXPIRY.name, "listener" => listener, "node" => node.clone())
            .set(expiry.seconds_left(now) as f64);
        // A service has one certificate for all listeners, and Consul's listener names mean nothing to it. So warn
        // once, without a listener.
        let listener = (!tls.is_of_service()).then_some(listener);
        if warn && urgency != Urgency::None && (listener.is_some() || !reported) {
            let (days, ends, names) = (expiry.days_left(now), date_of(expiry.not_after), expiry.names.join(", "));
            if urgency == Urgency::Critical {
                tracing::error!(
                    listener,
                    days,
                    ends,
                    names,
                    "a TLS certificate will expire soon: replace its files now"
                );
            } else {
                tracing::warn!(listener, days, ends, names, "a TLS certificate will expire soon: replace its files");
            }
            reported = true;
        }
    }
    reported
}

/// Watches the files of a [`Tls`] by comparing them with the last check.
#[derive(Debug)]
pub struct Watch {
    tls: Tls,
    seen: Option<Identities>,
    failing: Option<Failing>,
}

/// The result of polling the certificate files once for changes.
#[derive(Debug)]
pub enum Look {
    /// Nothing changed, or the files still have a fault that was already reported.
    Same,
    /// The files changed and are broken. Usually a certificate was written before its key, so this is reported only if the next
    /// check finds the same.
    Settling,
    /// The files changed, and the new certificates are in use.
    Reloaded,
    /// The files are no longer broken, and again match the certificates in use.
    Mended,
    /// The files could not be loaded in [`SETTLING_LOOKS`] checks. Reported once for each fault; the old certificates stay in use.
    Failed(LoadError),
}

#[derive(Debug)]
struct Failing {
    looks: u32,
    reported: Option<String>,
}

/// The number of consecutive polls in which the certificate files must fail to load before the failure is reported.
pub const SETTLING_LOOKS: u32 = 2;

impl Watch {
    /// Creates a watch on the files of `tls`. The first check reads them, because they may have changed since they were loaded.
    pub fn new(tls: Tls) -> Self {
        Self { tls, seen: None, failing: None }
    }

    /// Checks the files' metadata, and reloads if a file has changed. It also reloads if the last attempt found broken
    /// files, or held back a certificate because of its dates. In all other cases no file is read.
    pub fn look(&mut self) -> Look {
        // Record the files' metadata before reloading them, so that the next poll notices a file that changes during the reload.
        let found = Some(identities(self.tls.files()));
        if found == self.seen && self.failing.is_none() && !self.tls.holds_back() {
            return Look::Same;
        }
        self.seen = found;
        match self.tls.renew() {
            Ok(swapped) => match (swapped, self.failing.take()) {
                (true, _) => Look::Reloaded,
                (false, Some(Failing { reported: Some(_), .. })) => Look::Mended,
                (false, _) => Look::Same,
            },
            Err(error) => self.failed(error),
        }
    }

    fn failed(&mut self, error: LoadError) -> Look {
        let failing = self.failing.get_or_insert(Failing { looks: 0, reported: None });
        failing.looks = failing.looks.saturating_add(1);
        let text = error.to_string();
        if failing.looks < SETTLING_LOOKS {
            return Look::Settling;
        }
        if failing.reported.as_ref() == Some(&text) {
            return Look::Same;
        }
        failing.reported = Some(text);
        Look::Failed(error)
    }
}

/// Metadata that changes when a file is replaced, with links followed; `None` if it cannot be read.
type FileStamp = Option<(u64, Option<SystemTime>, [i64; 4])>;
type Identities = BTreeMap<PathBuf, FileStamp>;

fn identities(files: Vec<PathBuf>) -> Identities {
    files
        .into_iter()
        .map(|path| (identity(fs::metadata(&path)), path))
        .map(|(identity, path)| (path, identity))
        .collect()
}

fn identity(about: io::Result<fs::Metadata>) -> FileStamp {
    let about = about.ok()?;
    Some((about.len(), about.modified().ok(), system(&about)))
}

/// Returns device, inode and ctime: a file that replaces another may have the same length and modification time.
#[cfg(unix)]
fn system(about: &fs::Metadata) -> [i64; 4] {
    use std::os::unix::fs::MetadataExt;
    [about.dev().cast_signed(), about.ino().cast_signed(), about.ctime(), about.ctime_nsec()]
}

#[cfg(not(unix))]
fn system(_about: &fs::Metadata) -> [i64; 4] {
    [0; 4]
}

#[cfg(test)]
mod tests;
