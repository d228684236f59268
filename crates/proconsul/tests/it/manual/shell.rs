//! Splits a script into commands and words, as far as the manual uses the shell: quotes, pipes, redirections, here-documents, `$(…)`.
use std::{iter::Peekable, mem::take, str::Chars};

/// One command line, which may continue over several lines of text.
#[derive(Debug, Default)]
pub(super) struct Command {
    /// What the reader types, without a comment and without a final `&`.
    pub(super) text: String,
    /// The words of each program in it, without quotes, redirections and leading variables.
    pub(super) programs: Vec<Vec<String>>,
    /// The values that it assigns to variables, and the first component of each path that it redirects to or from.
    pub(super) values: Vec<String>,
}

impl Command {
    pub(super) fn runs(&self, program: &str) -> bool {
        self.programs.iter().any(|words| words[0] == program)
    }

    fn add(&mut self, mut words: Vec<String>) {
        let variables = words.iter().take_while(|word| *word == "export" || word.contains('=')).count();
        self.values.extend(words.drain(..variables).filter_map(|word| Some(word.split_once('=')?.1.to_owned())));
        if !words.is_empty() {
            self.programs.push(words);
        }
    }
}

pub(super) fn commands(script: &str) -> Vec<Command> {
    let script =
        ["cargo run --bin proconsul -- ", "cargo run -q -p proconsul -- ", "cargo run --release -p proconsul -- "]
            .iter()
            .fold(script.replace("\\\n", ""), |script, cargo| script.replace(cargo, "proconsul "));
    let mut input = script.chars().peekable();
    let mut commands = Vec::new();
    while input.peek().is_some() {
        commands.push(command(&mut input));
    }
    commands.retain(|command| !command.text.is_empty());
    commands
}

fn command(input: &mut Peekable<Chars<'_>>) -> Command {
    let (mut command, mut words, mut here_document_end) = (Command::default(), Vec::new(), None);
    while let Some(&next) = input.peek().filter(|next| **next != '\n') {
        match next {
            '#' => while input.next_if(|c| *c != '\n').is_some() {},
            ' ' => command.text.extend(input.next()),
            '|' | '&' | ';' | '(' | ')' => {
                command.text.extend(input.next());
                command.add(take(&mut words));
            }
            '<' | '>' => {
                while let Some(c) = input.next_if(|c| "<> ".contains(*c)) {
                    command.text.push(c);
                }
                let is_here_document = command.text.trim_end().ends_with("<<");
                let target = word(input, &mut command.text);
                if is_here_document {
                    here_document_end.get_or_insert(target);
                } else {
                    command.values.extend(target.split('/').next().map(str::to_owned));
                }
            }
            _ => words.push(word(input, &mut command.text)),
        }
    }
    input.next();
    command.add(words);
    command.text = command.text.trim().trim_end_matches('&').trim_end().to_owned();
    if let Some(end) = here_document_end {
        while !command.text.ends_with(&format!("\n{end}")) {
            assert!(input.peek().is_some(), "a here-document does not end: {}", command.text);
            command.text.push('\n');
            command.text.extend(input.by_ref().take_while(|c| *c != '\n'));
        }
    }
    command
}

/// Reads a word and returns it without its quotes. `text` gets the word as it was typed.
fn word(input: &mut Peekable<Chars<'_>>, text: &mut String) -> String {
    let (mut word, mut quote) = (String::new(), None);
    while let Some(c) = input.next_if(|c| quote.is_some() || !" \n|&;()<>".contains(*c)) {
        text.push(c);
        match c {
            '\\' if quote != Some('\'') => {
                let escaped = input.next();
                text.extend(escaped);
                word.extend(escaped);
            }
            '\'' | '"' if quote.is_none() => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            _ => word.push(c),
        }
    }
    assert_eq!(quote, None, "a quote does not end: {text}");
    word
}

/// Returns true for a word that the reader has to replace, such as `DATA_DIR`, `FIRST-SERVER` or `…`.
pub(super) fn is_placeholder(word: &str) -> bool {
    let is_capitals = word.starts_with(|c: char| c.is_ascii_uppercase()) && !word.contains(char::is_lowercase);
    is_capitals || word.contains('…')
}

#[test]
fn programs_are_found_in_pipes_substitutions_and_continued_lines() {
    let found = commands("export A=$(a 'b\n# c' | d \"e f\") # g\n\nB=h i \\\n -j > k &\nl - <<'END'\nm n\nEND\n");
    let programs: Vec<_> = found.iter().flat_map(|command| &command.programs).map(|words| words.join(",")).collect();
    assert_eq!(programs, ["a,b\n# c", "d,e f", "i,-j", "l,-"]);
    assert_eq!((&*found[1].text, &*found[2].text), ("B=h i  -j > k", "l - <<'END'\nm n\nEND"));
}
