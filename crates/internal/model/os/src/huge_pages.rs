//! Transparent huge pages. A node turns them off, so that freed memory is returned in small pieces. Linux passes that setting on to
//! child programs, which must get the caller's setting instead.
use std::sync::atomic::{AtomicBool, Ordering};

/// True while huge pages are off although the caller allows them.
static IS_OVERRIDDEN: AtomicBool = AtomicBool::new(false);

/// Turns huge pages off for this process. The program's `main` must call
/// [`launch_if_requested`](crate::child::launch_if_requested) next.
pub fn turn_off() {
    if set_disabled(true) {
        IS_OVERRIDDEN.store(true, Ordering::Relaxed);
    }
}

/// Returns to the caller's setting.
pub fn restore() {
    if IS_OVERRIDDEN.swap(false, Ordering::Relaxed) {
        set_disabled(false);
    }
}

pub(crate) fn is_overridden() -> bool {
    IS_OVERRIDDEN.load(Ordering::Relaxed)
}

/// Returns true if the setting has changed.
#[cfg(target_os = "linux")]
pub(crate) fn set_disabled(is_disabled: bool) -> bool {
    use nix::sys::prctl::{get_thp_disable, set_thp_disable};
    get_thp_disable() == Ok(!is_disabled) && set_thp_disable(is_disabled).is_ok()
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn set_disabled(_: bool) -> bool {
    false
}
