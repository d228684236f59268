//! Text that changes in place on a terminal.
use std::io::{self, Write};

use ratatui::crossterm::{
    cursor::MoveToPreviousLine,
    queue,
    terminal::{self, Clear, ClearType},
};

use crate::print;

/// Size of a terminal that does not tell it.
const SIZE: (u16, u16) = (80, 24);

/// Text on the standard output. On a terminal the next one takes its place; otherwise it follows after an empty line.
#[derive(Debug)]
pub(super) struct Picture {
    is_terminal: bool,
    /// Lines on the terminal that the next text replaces.
    lines: u16,
    is_first: bool,
}

impl Picture {
    pub(super) fn new(is_terminal: bool) -> Self {
        Self { is_terminal, lines: 0, is_first: true }
    }

    /// Shows a text; `false` if it could not be written.
    pub(super) fn show(&mut self, text: &str) -> bool {
        if !self.is_terminal {
            let gap = if std::mem::take(&mut self.is_first) { "" } else { "\n" };
            return print::try_line(&format!("{gap}{text}"));
        }
        let lines = fitting(text, terminal::size().unwrap_or(SIZE));
        let erased = self.erase();
        self.lines = u16::try_from(lines.len()).unwrap_or(u16::MAX);
        erased.is_ok() && print::try_line(&lines.join("\n"))
    }

    /// Leaves the text where it is, because other output follows.
    pub(super) fn leave(&mut self) {
        self.lines = 0;
    }

    fn erase(&self) -> io::Result<()> {
        if self.lines == 0 {
            return Ok(());
        }
        let mut out = io::stdout();
        queue!(out, MoveToPreviousLine(self.lines), Clear(ClearType::FromCursorDown))?;
        out.flush()
    }
}

/// Cuts a text to what a terminal can replace: lines of its width, and one fewer than it has.
fn fitting(text: &str, (width, height): (u16, u16)) -> Vec<String> {
    let room = usize::from(height).saturating_sub(1).max(2);
    let all: Vec<&str> = text.lines().collect();
    let shown = if all.len() > room { room - 1 } else { all.len() };
    let cut = |line: &&str| line.chars().take(width.into()).collect::<String>();
    let mut lines: Vec<String> = all.iter().take(shown).map(cut).collect();
    if shown < all.len() {
        lines.push(format!("… {} more", all.len() - shown));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_to_the_terminal_and_says_so() {
        let check = |text: &str, size, expected: &[&str]| assert_eq!(fitting(text, size), expected);
        check("one\ntwo", (80, 24), &["one", "two"]);
        check("one two\nthree", (5, 24), &["one t", "three"]);
        check("1\n2\n3", (80, 4), &["1", "2", "3"]);
        check("1\n2\n3\n4", (80, 4), &["1", "2", "… 2 more"]);
        check("1\n2\n3", (0, 0), &["", "… 2 more"]);
    }
}
