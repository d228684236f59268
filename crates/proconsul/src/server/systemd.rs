//! Notifications for systemd, sent to `NOTIFY_SOCKET`. Without that variable, nothing is sent.
use std::{
    ffi::OsStr,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
};

use sd_notify::NotifyState;

/// Reports that the listeners accept connections, or that a reload has ended. `status` is shown by `systemctl status`.
pub(super) fn ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Reports the beginning of a reload. `Type=notify-reload` needs the time to tell it from an earlier one.
pub(super) fn reloading() {
    let states: Vec<_> = [NotifyState::Reloading].into_iter().chain(NotifyState::monotonic_usec_now()).collect();
    notify(&states);
}

pub(super) fn stopping() {
    notify(&[NotifyState::Stopping]);
}

/// Shows systemd's watchdog that the runtime still runs tasks, twice in each `WatchdogSec=`. Without a watchdog it returns at once.
pub(super) async fn feed_watchdog() {
    let Some(limit) = sd_notify::watchdog_enabled().filter(|limit| !limit.is_zero()) else { return };
    loop {
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(limit / 2).await;
    }
}

fn notify(states: &[NotifyState<'_>]) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    let message: Vec<String> = states.iter().map(ToString::to_string).collect();
    if let Err(error) = send(&socket, &message.join("\n")) {
        tracing::warn!(%error, "systemd was not notified (NOTIFY_SOCKET)");
    }
}

/// Sends one datagram. `sd_notify::notify` would block on a full socket, and knows no abstract names.
fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_encoded_bytes().strip_prefix(b"@") {
        #[cfg(target_os = "linux")]
        Some(name) => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}
