//! Notifications for systemd, sent to `NOTIFY_SOCKET`. Without that variable, nothing is sent.
use std::{
    env,
    ffi::OsString,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
    sync::{
        LazyLock,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
};

use sd_notify::NotifyState;

/// Most notifications that wait for a busy systemd.
const WAITING_MAX: usize = 256;

/// Queue of the thread that sends the notifications in order, and blocks while systemd's socket is full.
static QUEUE: LazyLock<SyncSender<String>> = LazyLock::new(|| {
    let (queue, messages) = sync_channel::<String>(WAITING_MAX);
    let run = move || messages.iter().for_each(|message| report(send(&message, false)));
    report(thread::Builder::new().name("systemd".into()).spawn(run).map(drop));
    queue
});

/// Reports that the listeners accept connections, or that a reload has ended. `status` is shown by `systemctl status`.
pub(super) fn ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Reports the beginning of a reload. `Type=notify-reload` needs the time to tell it from an earlier one.
pub(super) fn reloading() {
    let states: Vec<_> = [NotifyState::Reloading].into_iter().chain(NotifyState::monotonic_usec_now()).collect();
    notify(&states);
}

/// Bypasses the queue, because the process may exit before the thread runs. systemd sees the exit anyway.
pub(super) fn stopping() {
    report(send(&NotifyState::Stopping.to_string(), true));
}

/// Shows systemd's watchdog that the runtime still runs tasks, twice in each `WatchdogSec=`. Without a watchdog it returns at once.
pub(super) async fn feed_watchdog() {
    let Some(limit) = sd_notify::watchdog_enabled().filter(|limit| !limit.is_zero()) else { return };
    loop {
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(limit / 2).await;
    }
}

fn socket() -> Option<OsString> {
    env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty())
}

fn notify(states: &[NotifyState<'_>]) {
    if socket().is_some() {
        let lines: Vec<String> = states.iter().map(ToString::to_string).collect();
        report(QUEUE.try_send(lines.join("\n")).map_err(io::Error::other));
    }
}

fn report(outcome: io::Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "systemd was not notified (NOTIFY_SOCKET)");
    }
}

/// Sends one datagram. `sd_notify::notify` knows no abstract names.
fn send(message: &str, is_nonblocking: bool) -> io::Result<()> {
    let Some(socket) = socket() else { return Ok(()) };
    let address = match socket.as_encoded_bytes().strip_prefix(b"@") {
        #[cfg(target_os = "linux")]
        Some(name) => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(&socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(is_nonblocking)?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}
