//! Event loop on the terminal, for keys and answers. The terminal is always restored at the end, also after a panic.
use std::{future::Future, pin::Pin, thread, time::Duration};

use anyhow::{Context, Result};
use proconsul_admin::{
    client::{Client, ClientError},
    view::{Snapshot, TokensView},
};
use ratatui::{
    DefaultTerminal,
    crossterm::event::{self, Event},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::{self, MissedTickBehavior},
};

use super::{
    SNAPSHOT, Watch, render,
    state::{Action, State},
    views::View,
};

/// Interval at which the thread that reads keys checks whether it should end.
const KEYS_POLL: Duration = Duration::from_millis(100);

/// Most keys that wait to be handled.
const KEYS_WAITING_MAX: usize = 64;

/// Guard that restores the terminal. After a panic, ratatui's hook does so before the message.
struct Restore;

impl Drop for Restore {
    fn drop(&mut self) {
        ratatui::restore();
    }
}

/// Shows the live view until the user quits.
///
/// # Errors
/// The server does not answer the first request, or the terminal cannot be drawn on.
pub(in crate::admin) async fn full_screen(client: &Client, watch: &Watch) -> Result<()> {
    // The first request is made before the screen is taken over, so that its error remains visible.
    let first = client.get(SNAPSHOT).await.map_err(crate::admin::explain)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let _restore = Restore;
    let terminal = ratatui::try_init().context("the terminal cannot be drawn on; try --json")?;
    tokio::select! {
        shown = show(terminal, client, watch, State::new(first)) => shown,
        _ = terminate.recv() => Ok(()),
        _ = hangup.recv() => Ok(()),
    }
}

type PendingRequest<'a> = Pin<Box<dyn Future<Output = Answer> + 'a>>;

/// Answer to a request.
enum Answer {
    Snapshot(Result<Snapshot, ClientError>),
    Tokens(Result<TokensView, String>),
    Killed(u64, Result<bool, ClientError>),
}

async fn show(mut terminal: DefaultTerminal, client: &Client, watch: &Watch, mut state: State) -> Result<()> {
    let mut events = events();
    let mut ticks = time::interval(watch.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.tick().await; // the first tick is immediate, and there is a snapshot already
    let mut shown = 1;
    let mut pending: Option<PendingRequest<'_>> = None;
    loop {
        terminal.draw(|frame| render::draw(frame, &state))?;
        if watch.count.is_some_and(|count| shown >= count) {
            return Ok(());
        }
        tokio::select! {
            event = events.recv() => match event {
                None => return Ok(()), // the terminal was closed
                Some(Event::Key(key)) => match state.on_key(key) {
                    Action::Quit => return Ok(()),
                    Action::Kill(id) => pending = Some(Box::pin(async move {
                        Answer::Killed(id, client.kill(id, None).await)
                    })),
                    Action::Refresh if pending.is_none() => pending = Some(snapshot(client)),
                    Action::Refresh | Action::Nothing => {}
                },
                Some(_) => {} // a resize: the loop draws again
            },
            _ = ticks.tick(), if pending.is_none() && !state.paused => pending = Some(snapshot(client)),
            answer = answered(&mut pending) => {
                pending = None;
                match answer {
                    Answer::Snapshot(Ok(snapshot)) => {
                        state.update(snapshot);
                        shown += 1;
                        // Every server is asked for these, so they are fetched only while they are shown.
                        if state.view == View::Tokens {
                            pending = Some(Box::pin(async { Answer::Tokens(super::tokens(client).await) }));
                        }
                    }
                    Answer::Tokens(tokens) => {
                        state.tokens = tokens;
                        state.message = state.tokens_remark();
                    }
                    Answer::Snapshot(Err(error)) => state.refresh_error = Some(format!("{error}; trying again")),
                    Answer::Killed(id, Ok(true)) => {
                        state.message = Some(format!("connection {id} was closed"));
                        pending = Some(snapshot(client));
                    }
                    Answer::Killed(id, Ok(false)) => state.message = Some(format!("connection {id} was already closed")),
                    Answer::Killed(id, Err(error)) => {
                        state.message = Some(format!("connection {id} was not closed: {:#}", crate::admin::explain(error)));
                    }
                }
            }
        }
    }
}

fn snapshot(client: &Client) -> PendingRequest<'_> {
    Box::pin(async { Answer::Snapshot(client.get(SNAPSHOT).await) })
}

/// Waits for the answer to the pending request; for ever, if there is none.
async fn answered(pending: &mut Option<PendingRequest<'_>>) -> Answer {
    match pending {
        Some(pending) => pending.await,
        None => std::future::pending().await,
    }
}

/// Events of the terminal. Reading them blocks, so a dedicated thread reads them, and exits when the receiver is dropped.
fn events() -> mpsc::Receiver<Event> {
    let (sender, receiver) = mpsc::channel(KEYS_WAITING_MAX);
    thread::spawn(move || {
        while !sender.is_closed() {
            let event = match event::poll(KEYS_POLL) {
                Ok(false) => continue,
                Ok(true) => event::read(),
                Err(error) => Err(error),
            };
            let Ok(event) = event else { return };
            if sender.blocking_send(event).is_err() {
                return;
            }
        }
    });
    receiver
}
