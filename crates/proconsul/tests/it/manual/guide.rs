//! Follows one page: runs its code blocks in their order, and compares what the commands print.
use std::time::Instant;

use super::{
    markdown,
    shell::{self, Command},
    terminal::{self, Terminal},
    tools,
};
use crate::support::{PROMPTLY, back_off};

/// A page whose code blocks are run. Commands are named by a part of their text, and each such part must occur.
pub(super) struct Guide {
    pub(super) page: &'static str,
    /// Flags of the server that the page assumes, if it calls one before it starts one.
    pub(super) server: &'static [&'static str],
    /// Addresses of further clusters that the page assumes. A development server stands in for each.
    pub(super) clusters: &'static [&'static str],
    /// Files that the reader has at the start, each with its content.
    pub(super) files: &'static [(&'static str, &'static str)],
    /// Files that the reader edits by hand, each with its content when a command reads it as `@FILE`.
    pub(super) edits: &'static [(&'static str, &'static str)],
    /// Commands, each with a script that first creates what the page assumes, such as a registered service.
    pub(super) before: &'static [(&'static str, &'static str)],
    /// Commands that the page shows as failing. Every other command must succeed.
    pub(super) fails: &'static [&'static str],
    /// Commands that read what the server does in the background. They are repeated until they print what is expected.
    pub(super) polled: &'static [&'static str],
    /// Commands, each with a part of its output. Each must be run, so a block cannot drop out of the test unnoticed.
    pub(super) prints: &'static [(&'static str, &'static str)],
}

/// The defaults: a development server, and nothing else.
pub(super) const GUIDE: Guide = Guide {
    page: "",
    server: &["--dev"],
    clusters: &[],
    files: &[],
    edits: &[],
    before: &[],
    fails: &[],
    polled: &[],
    prints: &[],
};

impl Guide {
    /// Runs the page, and returns the terminal with the page's last server.
    pub(super) fn follow(&self) -> Terminal {
        let page = self.page;
        let mut terminal = Terminal::new(self.server);
        self.clusters.iter().for_each(|address| terminal.add_cluster(address));
        self.files.iter().for_each(|(name, content)| terminal.write(name, content));
        let mut outputs = Vec::new();
        for block in markdown::Page::read(page).blocks {
            let place = format!("{page}:{}", block.line);
            let commands = shell::commands(&block.script);
            if let Some(word) = commands.iter().find_map(|command| terminal.placeholder_in(command)) {
                println!("{place}: only parsed, as the reader has to replace {word:?}");
                continue;
            }
            for (name, content) in &block.files {
                terminal.write(name, content);
            }
            let mut streams = Vec::new();
            for command in &commands {
                let text = &command.text;
                if let Some(reason) = tools::reason_not_to_run(command) {
                    println!("{place}: {reason}: {text}");
                    continue;
                }
                tools::assert_installed(command);
                self.prepare(&mut terminal, text);
                if terminal::is_endless(command) {
                    streams.push((text, terminal.stream(command)));
                } else {
                    outputs.push((text.clone(), self.run(&mut terminal, command, &place)));
                }
            }
            outputs.extend(streams.into_iter().map(|(text, stream)| (text.clone(), stream.until(self.awaited(text)))));
        }
        self.compare(&outputs);
        terminal
    }

    /// Does what the reader has done before typing this command.
    fn prepare(&self, terminal: &mut Terminal, text: &str) {
        for (name, content) in self.edits.iter().filter(|(name, _)| text.contains(&format!("@{name}"))) {
            terminal.write(name, content);
        }
        let scripts = self.before.iter().filter(|(part, _)| text.contains(part));
        for command in scripts.flat_map(|(_, script)| shell::commands(script)) {
            let (succeeded, output) = terminal.run(&command);
            assert!(succeeded, "{}: before {text}: {}\n{output}", self.page, command.text);
        }
    }

    /// Runs a command that ends by itself, and returns its output.
    fn run(&self, terminal: &mut Terminal, command: &Command, place: &str) -> String {
        let (text, started) = (&command.text, Instant::now());
        let is_in = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
        loop {
            let (succeeded, output) = terminal.run(command);
            assert_eq!(succeeded, !is_in(self.fails), "{place}: {text}\n{output}");
            if !is_in(self.polled) || output.contains(self.awaited(text)) || started.elapsed() > PROMPTLY {
                return output;
            }
            back_off(started);
        }
    }

    /// Returns the output to wait for, from a command that is endless or polled.
    fn awaited(&self, text: &str) -> &'static str {
        self.prints.iter().find(|(part, _)| text.contains(part)).map_or("", |(_, output)| output)
    }

    /// Checks the commands that were run, each with its output, against `prints`.
    fn compare(&self, outputs: &[(String, String)]) {
        let named = self.fails.iter().chain(self.polled).chain(self.before.iter().map(|(part, _)| part));
        for (part, expected) in self.prints.iter().copied().chain(named.map(|part| (*part, ""))) {
            let printed: Vec<_> = outputs.iter().filter(|(text, _)| text.contains(part)).collect();
            let is_there = printed.iter().any(|(_, output)| output.contains(expected));
            assert!(is_there, "{}: no command with {part:?} was run and printed {expected:?}: {printed:#?}", self.page);
        }
    }
}
