//! Displayed data, and the effects of keys. Nothing here blocks.
use proconsul_admin::view::{ConnState, Snapshot, TokensView};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::{
    super::human,
    views::{Row, View},
};
use crate::print::printable;

/// Rows that PageUp and PageDown move by.
const PAGE_ROWS: isize = 10;

/// State of the live view.
#[derive(Debug)]
pub(super) struct State {
    snapshot: Snapshot,
    /// The busiest tokens of the datacenter, or the reason why they are not known.
    pub(super) tokens: Result<TokensView, String>,
    pub(super) view: View,
    /// Sort column of each view, and whether its usual order is reversed.
    sorts: [(usize, bool); View::ALL.len()],
    /// Selected connection; it stays selected when the order changes.
    selected: Option<u64>,
    /// Index of the selected row, for views without connections.
    selected_at: usize,
    /// Connection to end, while the confirmation is awaited.
    pub(super) to_confirm: Option<u64>,
    /// Message, shown until the next key.
    pub(super) message: Option<String>,
    /// Error of the last refresh.
    pub(super) refresh_error: Option<String>,
    pub(super) paused: bool,
}

/// Action that a key requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Nothing,
    Quit,
    /// End this connection.
    Kill(u64),
    /// Get a snapshot now.
    Refresh,
}

impl State {
    pub(super) fn new(snapshot: Snapshot) -> Self {
        Self {
            snapshot,
            tokens: Ok(TokensView::default()),
            view: View::Connections,
            sorts: View::ALL.map(|view| (view.first_sort(), false)),
            selected: None,
            selected_at: 0,
            to_confirm: None,
            message: None,
            refresh_error: None,
            paused: false,
        }
    }

    /// Replaces the snapshot by a newer one.
    pub(super) fn update(&mut self, snapshot: Snapshot) {
        self.snapshot = snapshot;
        self.refresh_error = None;
    }

    pub(super) fn on_key(&mut self, key: KeyEvent) -> Action {
        if key.kind == KeyEventKind::Release {
            return Action::Nothing;
        }
        self.message = None;
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return if matches!(key.code, KeyCode::Char('c' | 'd')) { Action::Quit } else { Action::Nothing };
        }
        if let Some(id) = self.to_confirm.take() {
            if matches!(key.code, KeyCode::Char('y' | 'Y')) {
                return Action::Kill(id);
            }
            self.message = Some(format!("connection {id} is left alone"));
            return Action::Nothing;
        }
        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return Action::Quit,
            KeyCode::Tab | KeyCode::Right => self.show(self.at() + 1),
            KeyCode::BackTab | KeyCode::Left => self.show(self.at() + View::ALL.len() - 1),
            KeyCode::Char(digit @ '1'..='6') => self.show(digit as usize - '1' as usize),
            KeyCode::Char('s') | KeyCode::Char('>') => self.sort_by(1),
            KeyCode::Char('S') | KeyCode::Char('<') => self.sort_by(self.view.columns().len() - 1),
            KeyCode::Char('r') => self.sorts[self.at()].1 ^= true,
            KeyCode::Char('p') => self.paused ^= true,
            KeyCode::Char(' ') => return Action::Refresh,
            KeyCode::Down | KeyCode::Char('j') => self.go(1),
            KeyCode::Up | KeyCode::Char('i') => self.go(-1),
            KeyCode::PageDown => self.go(PAGE_ROWS),
            KeyCode::PageUp => self.go(-PAGE_ROWS),
            KeyCode::Home => self.go(isize::MIN / 2),
            KeyCode::End => self.go(isize::MAX / 2),
            KeyCode::Char('k') | KeyCode::Delete => self.ask(),
            _ => {}
        }
        Action::Nothing
    }

    fn at(&self) -> usize {
        View::ALL.iter().position(|view| *view == self.view).unwrap_or_default()
    }

    fn show(&mut self, at: usize) {
        self.view = View::ALL[at % View::ALL.len()];
        (self.selected, self.selected_at) = (None, 0);
    }

    fn sort_by(&mut self, steps: usize) {
        let at = self.at();
        self.sorts[at] = ((self.sorts[at].0 + steps) % self.view.columns().len(), false);
    }

    /// Sort column of a view, and whether the order is descending.
    pub(super) fn sort(&self, view: View) -> (usize, bool) {
        let at = View::ALL.iter().position(|other| *other == view).unwrap_or_default();
        let (column, turned) = self.sorts[at];
        (column, view.columns()[column].descending ^ turned)
    }

    fn go(&mut self, by: isize) {
        let rows = self.rows_of(self.view);
        let last = rows.len().saturating_sub(1);
        let from = self.selected_row(&rows).unwrap_or(0);
        // The first key selects the first row.
        let first = self.selected.is_none() && self.view == View::Connections && by > 0;
        let to = if first { from } else { from.saturating_add_signed(by).min(last) };
        self.selected_at = to;
        self.selected = rows.get(to).and_then(|row| row.conn);
    }

    /// Index of the selected row: the row of the selected connection, or in other views `selected_at`.
    pub(super) fn selected_row(&self, rows: &[Row]) -> Option<usize> {
        let last = rows.len().checked_sub(1)?;
        match self.selected {
            Some(id) => rows.iter().position(|row| row.conn == Some(id)),
            None if self.view == View::Connections => None,
            None => Some(self.selected_at.min(last)),
        }
    }

    fn ask(&mut self) {
        let rows = self.rows_of(self.view);
        match self.selected_row(&rows).and_then(|at| rows[at].conn) {
            Some(id) => self.to_confirm = Some(id),
            None => self.message = Some("select a connection first: arrows, in the view of connections".to_owned()),
        }
    }

    /// Peer of a connection; `None` if it has ended.
    pub(super) fn peer_of(&self, id: u64) -> Option<String> {
        self.snapshot.conns.iter().find(|conn| conn.id == id).map(|conn| human::words(&conn.peer))
    }

    /// Rows of a view, sorted.
    pub(super) fn rows_of(&self, view: View) -> Vec<Row> {
        let (column, descending) = self.sort(view);
        let mut rows = view.rows(&self.snapshot, self.tokens.as_ref().map_or(&[], |view| &view.tokens));
        rows.sort_by(|one, other| {
            let order = one.keys[column].compare(&other.keys[column]);
            if descending { order.reverse() } else { order }
        });
        rows
    }

    /// Says what the view of tokens lacks.
    pub(super) fn tokens_remark(&self) -> Option<String> {
        match &self.tokens {
            Ok(view) if view.missing.is_empty() => None,
            Ok(view) => Some(printable(&format!("without the calls of {}", view.missing.join("; ")))),
            Err(why) => Some(printable(why)),
        }
    }

    /// First line: the server's node, datacenter, address and uptime.
    pub(super) fn title(&self) -> String {
        let server = &self.snapshot.server;
        format!(
            "proconsul top: node {}, datacenter {}, {}, up {}",
            human::words(&server.node),
            human::words(&server.datacenter),
            human::words(&server.rpc_address),
            human::duration(server.up_ms)
        )
    }

    /// Second line: numbers of connections by state, calls and errors.
    pub(super) fn totals(&self) -> String {
        let of = &self.snapshot;
        let are = |state: ConnState| of.conns.iter().filter(|conn| conn.state == state).count();
        // `sum()` of no floats is -0.0, which would be printed.
        let rate = of.methods.iter().fold(0.0, |sum, method| sum + method.rate);
        let errors: u64 = of.methods.iter().map(|method| method.errors).sum();
        let shown = of.conns.len() as u64;
        let newest = if of.conns_total > shown { format!(", the newest {shown} shown") } else { String::new() };
        format!(
            "connections {}{newest}: {} running, {} parked, {} idle, {} detecting; {rate:.1} calls/s, {errors} errors",
            of.conns_total,
            are(ConnState::Running),
            are(ConnState::Parked),
            are(ConnState::Idle),
            are(ConnState::Detecting),
        )
    }
}
