//! Sends the key/value writes that acquire and release a distributed lock. Each write runs in its own task, so that it completes even if
//! its caller is cancelled.
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    kvs::{DirEntry, KvOp, KvsRequest},
    methods::kvs::Apply,
};
use proconsul_trace::Span;
use tokio::{runtime::Handle, sync::oneshot, time::sleep};

use super::LOCK_RETRY;
use crate::{CallError, Session, locked_keys::Ticket};

/// A counted reference to a key, held by a lock or by an attempt to acquire one. When the last use of a key ends, the
/// key is released.
pub(super) struct KeyUse {
    pub(super) session: Session,
    entry: DirEntry,
    has_ended: bool,
}

/// The server's reply to a write. It is also `Ok(false)` if nothing was sent because the session had ended.
type WriteResult = Result<bool, CallError>;

impl KeyUse {
    pub(super) fn begin(session: &Session, entry: DirEntry) -> Self {
        session.locked_keys().begin_use(&entry.key);
        Self { session: session.clone(), entry, has_ended: false }
    }

    pub(super) fn key(&self) -> &GoStr {
        &self.entry.key
    }

    /// Locks the key if that is possible now.
    pub(super) async fn lock(&self) -> WriteResult {
        // A locked key is unlocked when its last `KeyUse` is dropped. The task spawned below gets one too, so that it unlocks the key again
        // if the caller has been cancelled in the meantime.
        let own_use = Self::begin(&self.session, self.entry.clone());
        let (session, entry) = (self.session.clone(), self.entry.clone());
        let ticket = session.locked_keys().queue_write(&entry.key);
        let writing = tokio::spawn(Span::current().instrument(async move {
            let result = lock_in_turn(&session, &entry, ticket).await;
            // Dropping the last `KeyUse` queues an unlock request. Do that before the lock request is marked as finished, so that
            // `Session::close`, which waits for all queued requests, waits for the unlock too.
            drop(own_use);
            session.locked_keys().end_write(&entry.key, ticket);
            result
        }));
        // Nothing aborts the task `writing`, so the join fails only if it panics or the runtime shuts down.
        writing.await.unwrap_or(Ok(false))
    }

    /// Ends this use of the locked key. If the session holds the key and has no other use of it, this spawns a task that unlocks the key,
    /// and returns a receiver for the result of its first attempt.
    pub(super) fn end(&mut self) -> Option<oneshot::Receiver<WriteResult>> {
        if std::mem::replace(&mut self.has_ended, true) {
            return None;
        }
        let ticket = self.session.locked_keys().end_use(self.key())?;
        let (report, first_result) = oneshot::channel();
        match Handle::try_current() {
            Ok(runtime) => {
                let releasing = release(self.session.clone(), self.entry.clone(), ticket, report);
                runtime.spawn(Span::current().instrument(releasing));
            }
            // Without a tokio runtime the unlock request cannot be sent. So abandon the Consul session, whose end frees its locks.
            Err(_) => {
                self.session.give_up();
                self.session.locked_keys().end_write(self.key(), ticket);
            }
        }
        Some(first_result)
    }
}

impl Drop for KeyUse {
    fn drop(&mut self) {
        self.end();
    }
}

/// Releases a key. A failed release is retried as long as it has certainly not been applied and the session is alive.
///
/// It is not retried if the server has denied it, or if a newer lock or release of the key has superseded it.
async fn release(session: Session, entry: DirEntry, mut ticket: Ticket, report: oneshot::Sender<WriteResult>) {
    let mut report = Some(report);
    loop {
        let result = write_in_turn(&session, KvOp::Unlock, &entry, ticket).await;
        session.locked_keys().end_write(&entry.key, ticket);
        if let Some(report) = report.take() {
            // Nobody waits for the result if the lock was dropped instead of released.
            let _ = report.send(result.clone());
        }
        let Err(error) = result else { return };
        tracing::debug!(error = %error.in_full(), "a lock could not be released");
        if error.is_denial() {
            return;
        }
        tokio::select! {
            () = session.ended() => return,
            () = sleep(LOCK_RETRY) => {}
        }
        let Some(next) = session.locked_keys().queue_retry(&entry.key, ticket) else { return };
        ticket = next;
    }
}

/// Locks a key once all earlier writes to it have ended.
///
/// If the session still holds the key from an earlier lock, the key is released first. A server does not write a lock
/// operation that changes nothing, so the new holder would otherwise get the same fencing token.
async fn lock_in_turn(session: &Session, entry: &DirEntry, ticket: Ticket) -> WriteResult {
    session.locked_keys().wait_for_turn(&entry.key, ticket).await;
    if session.locked_keys().is_taken(&entry.key) {
        write_in_turn(session, KvOp::Unlock, entry, ticket).await?;
    }
    write_in_turn(session, KvOp::Lock, entry, ticket).await
}

/// Sends a write once all earlier writes to its key have ended.
///
/// If the outcome of the write is unknown, a server may still apply it at any later time. Only destroying the session
/// makes that harmless, so the session is ended in that case.
async fn write_in_turn(session: &Session, op: KvOp, entry: &DirEntry, ticket: Ticket) -> WriteResult {
    session.locked_keys().wait_for_turn(&entry.key, ticket).await;
    if session.is_ended() {
        return Ok(false);
    }
    let is_lock = op == KvOp::Lock;
    let request = session.sign(KvsRequest { op, dir_ent: entry.clone(), ..KvsRequest::default() });
    match Box::pin(session.client().call::<Apply>(&request)).await {
        Ok(is_applied) => {
            session.locked_keys().set_taken(&entry.key, is_lock && is_applied);
            Ok(is_applied)
        }
        Err(error) => {
            if error.may_have_run() {
                let (key, error) = (&entry.key, error.in_full());
                tracing::warn!(%key, %error, "the outcome of a lock's write is unknown, so its session is destroyed");
                session.give_up();
            }
            Err(error)
        }
    }
}
