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
use proconsul_admin::{client::Client, view::Snapshot};

pub(super) use screen::full_screen;

use self::{state::State, views::View};
use crate::print;

/// Shortest interval between two refreshes.
pub(super) const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Path of a snapshot on the admin listener.
const SNAPSHOT: &str = "/v1/snapshot";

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
    each(client, watch, watch.count, |snapshot| Ok(format!("{}\n", serde_json::to_string(snapshot)?))).await
}

/// Prints snapshots as text, by default one.
///
/// # Errors
/// The server does not answer.
pub(super) async fn text(client: &Client, watch: &Watch) -> Result<()> {
    each(client, watch, watch.count.or(Some(1)), |snapshot| Ok(plain(snapshot))).await
}

async fn each(
    client: &Client,
    watch: &Watch,
    count: Option<u64>,
    show: impl Fn(&Snapshot) -> Result<String>,
) -> Result<()> {
    let mut ticks = tokio::time::interval(watch.interval);
    let mut shown = 0;
    while count.is_none_or(|count| shown < count) {
        ticks.tick().await;
        let snapshot: Snapshot = client.get(SNAPSHOT).await.map_err(super::explain)?;
        let mut out = io::stdout().lock();
        match out.write_all(show(&snapshot)?.as_bytes()).and_then(|()| out.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()), // closed by `| head` and the like
            written => written?,
        }
        shown += 1;
    }
    Ok(())
}

/// Formats a snapshot as text: all views of the screen, one below the other.
fn plain(snapshot: &Snapshot) -> String {
    let state = State::new(snapshot.clone());
    let mut text = format!("{}\n{}\n", state.title(), state.totals());
    for view in View::ALL {
        let rows = state.rows_of(view);
        if !rows.is_empty() {
            let header: Vec<&str> = view.columns().iter().map(|column| column.name).collect();
            let table = print::aligned(&header, rows.into_iter().map(|row| row.cells));
            text += &format!("\n{}\n{table}\n", view.name());
        }
    }
    text
}
