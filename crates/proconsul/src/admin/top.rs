//! `proconsul top`: a live view of connections and calls.
//!
//! [`state`] handles keys and holds the displayed data, [`render`] draws it, [`screen`] waits for keys and answers. Without a terminal,
//! the same data is printed as text or as lines of JSON.
mod render; // draws the screen
mod screen; // event loop on the terminal
mod state; // displayed data, and the effects of keys
#[cfg(test)]
mod tests;
mod views; // rows and columns

use std::{
    io::{self, Write},
    time::Duration,
};

use anyhow::Result;
use proconsul_admin::{
    client::Client,
    view::{Snapshot, TokensView},
};

pub(super) use screen::full_screen;

use self::{state::State, views::View};
use crate::print;

/// Shortest interval between two refreshes.
pub(super) const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Path of a snapshot on the admin listener.
const SNAPSHOT: &str = "/v1/snapshot";

/// Gets the busiest tokens, or the reason why the node does not tell them. They need ACLs, a server, and `acl:read`.
async fn tokens(client: &Client) -> Result<TokensView, String> {
    client.get("/v1/tokens").await.map_err(|error| error.to_string())
}

/// Options of the live view.
#[derive(Debug)]
pub(super) struct Watch {
    /// Time between two snapshots.
    pub(super) interval: Duration,
    /// Number of snapshots after which it ends.
    pub(super) count: Option<u64>,
}

/// Prints each snapshot as one line of JSON.
///
/// # Errors
/// The server does not answer.
pub(super) async fn json_lines(client: &Client, watch: &Watch) -> Result<()> {
    each(client, watch, watch.count, |snapshot, tokens| {
        let mut line = serde_json::to_value(snapshot)?;
        if let Ok(tokens) = tokens {
            line["tokens"] = serde_json::to_value(tokens)?;
        }
        Ok(format!("{line}\n"))
    })
    .await
}

/// Prints snapshots as text, by default one.
///
/// # Errors
/// The server does not answer.
pub(super) async fn text(client: &Client, watch: &Watch) -> Result<()> {
    each(client, watch, watch.count.or(Some(1)), |snapshot, tokens| Ok(plain(snapshot, tokens))).await
}

async fn each(
    client: &Client,
    watch: &Watch,
    count: Option<u64>,
    show: impl Fn(&Snapshot, Result<TokensView, String>) -> Result<String>,
) -> Result<()> {
    let mut ticks = tokio::time::interval(watch.interval);
    let mut shown = 0;
    while count.is_none_or(|count| shown < count) {
        ticks.tick().await;
        let snapshot: Snapshot = client.get(SNAPSHOT).await.map_err(super::explain)?;
        let text = show(&snapshot, tokens(client).await)?;
        let mut out = io::stdout().lock();
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()), // closed by `| head` and the like
            written => written?,
        }
        shown += 1;
    }
    Ok(())
}

/// Formats a snapshot as text: all views of the screen, one below the other.
fn plain(snapshot: &Snapshot, tokens: Result<TokensView, String>) -> String {
    let mut state = State::new(snapshot.clone());
    state.tokens = tokens;
    let mut text = format!("{}\n{}\n", state.title(), state.totals());
    for view in View::ALL {
        let rows = state.rows_of(view);
        if !rows.is_empty() {
            let header: Vec<&str> = view.columns().iter().map(|column| column.name).collect();
            let table = print::aligned(&header, rows.into_iter().map(|row| row.cells));
            text += &format!("\n{}\n{table}\n", view.name());
        }
    }
    if let Some(remark) = state.tokens_remark().filter(|_| state.tokens.is_ok()) {
        text += &format!("{remark}\n");
    }
    text
}
