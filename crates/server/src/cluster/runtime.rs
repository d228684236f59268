//! Threads apart from those that answer calls.
use std::{io, thread};

use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

/// A runtime with one thread of its own. Its tasks end when this is dropped.
pub(super) struct DedicatedRuntime {
    pub(super) handle: Handle,
    _alive: oneshot::Sender<()>,
}

impl DedicatedRuntime {
    pub(super) fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().thread_name(format!("{name}-disk")).build()?;
        let (handle, (alive, dropped)) = (runtime.handle().clone(), oneshot::channel());
        thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(dropped))?;
        Ok(Self { handle, _alive: alive })
    }
}
