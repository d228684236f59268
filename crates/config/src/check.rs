//! Validates a file's content against the table of keys, and calls the setter of each key.
use std::{path::Path, sync::Arc};

use proconsul_types::internal::key_text::hide_keys;

use super::{
    definitions,
    duration::{self, DurationError},
    error::{PROBLEMS_SHOWN_MAX, Place, Problem, Warning},
    keys::{Effect, Key, Keys, Kind},
    nearest,
    settings::{Note, Settings},
    tree::{Entry, Node, Value},
};

/// Sets the values of one file, and collects its problems and warnings.
pub(super) struct Checker<'a> {
    pub(super) file: &'a Path,
    pub(super) settings: &'a mut Settings,
    pub(super) problems: Vec<Problem>,
    pub(super) warnings: Vec<Warning>,
    /// Effect of the enclosing block, which applies to each key that does not specify an effect.
    inherited: Effect,
}

impl<'a> Checker<'a> {
    pub(super) fn new(file: &'a Path, settings: &'a mut Settings) -> Self {
        Self { file, settings, problems: Vec::new(), warnings: Vec::new(), inherited: Effect::None }
    }

    /// Checks an object by the keys it may have. `path`: its path in the file; `table`: its path in the table of keys.
    pub(super) fn object(&mut self, keys: &'static Keys, path: &str, table: &str, node: &Node) {
        let Value::Map(entries) = &node.value else {
            return self.problem(node.line, path, format!("is {}: it must be an object of keys", node.value.what()));
        };
        let problems = self.problems.len();
        let mut seen: Vec<(&'static str, &Entry)> = Vec::new();
        for entry in entries {
            let (name, node) = (&entry.name, &entry.node);
            let here = join(path, name);
            let Some(key) = keys.get(name) else {
                // A problem beyond those that are shown needs no hint.
                let shown = self.problems.len() < PROBLEMS_SHOWN_MAX;
                let hint = if shown { nearest::hint(table, name) } else { String::new() };
                self.problem(node.line, &here, hint);
                continue;
            };
            let is_alias = !name.eq_ignore_ascii_case(key.name);
            let by_its_name = || entries.iter().find(|other| other.name.eq_ignore_ascii_case(key.name));
            if is_alias && let Some(Entry { node: counts, .. }) = by_its_name() {
                if counts.value != node.value {
                    let text = format!("has no effect: {} on line {} counts", key.name, counts.line);
                    self.warning(node.line, &here, text, false);
                }
                continue;
            }
            if let Some((_, first)) = seen.iter().find(|(known, _)| *known == key.name) {
                let text = format!("is {} of line {} in other letters: keep one of them", first.name, first.node.line);
                self.problem(node.line, &here, text);
                continue;
            }
            seen.push((key.name, entry));
            match &node.value {
                Value::Blocks(blocks) if blocks.len() > 1 && key.kind.holds_one() => {
                    self.repeated(keys.plural(key), &here, blocks);
                    self.key(key, &here, &join(table, key.name), &blocks[0]);
                }
                _ => self.key(key, &here, &join(table, key.name), node),
            }
        }
        // The rules for whole definitions apply only if each key is valid by itself.
        if self.problems.len() == problems {
            definitions::faults(table, &node.value).into_iter().for_each(|fault| self.problem(node.line, path, fault));
        }
    }

    /// Reports blocks that are repeated where Consul takes one. `plural`: the key that takes several.
    fn repeated(&mut self, plural: Option<&str>, path: &str, blocks: &[Node]) {
        for again in &blocks[1..] {
            let remedy = match plural {
                Some(plural) => format!("name each of them {plural}, which may appear any number of times"),
                None => "put both together".to_owned(),
            };
            let text = format!("appears here and on line {}, and Consul takes one: {remedy}", blocks[0].line);
            self.problem(again.line, path, text);
        }
    }

    fn key(&mut self, key: &'static Key, path: &str, table: &str, node: &Node) {
        match (key.kind, &node.value) {
            (_, Value::Null) => return,
            (Kind::Table(_) | Kind::Named(_) | Kind::TextMap, Value::List(items)) if items.len() == 1 => {
                return self.key(key, path, table, &Node { line: node.line, value: items[0].value.clone() });
            }
            _ => {}
        }
        self.settings.added_keys.extend(crate::added::difference(self.file, path, table, &node.value));
        let (outer, problems) = (self.inherited, self.problems.len());
        self.inherited = if matches!(key.effect, Effect::None) { outer } else { key.effect };
        self.value(key, path, table, node);
        self.inherited = outer;
        // A definition of a service or check is set as a whole, once its keys are valid.
        if key.kind.below().is_some() && matches!(key.effect, Effect::Sets(..)) && self.problems.len() == problems {
            self.leaf(key, path, table, node);
        }
    }

    /// Checks that a value is of its key's kind, and descends into it.
    fn value(&mut self, key: &'static Key, path: &str, table: &str, node: &Node) {
        let line = node.line;
        let value = &node.value;
        match (key.kind, value) {
            (Kind::Table(keys), Value::Map(_)) => self.object(keys, path, table, node),
            (Kind::Table(keys), Value::Blocks(blocks)) => self.object(keys, path, table, &blocks[0]),
            (Kind::Tables(keys), Value::List(items) | Value::Blocks(items)) => {
                for (index, item) in items.iter().enumerate() {
                    self.object(keys, &format!("{path}[{index}]"), table, item);
                }
            }
            (Kind::Tables(keys), Value::Map(_)) => self.object(keys, &format!("{path}[0]"), table, node),
            (Kind::Named(keys), Value::Map(_)) => self.named(keys, path, table, node),
            (Kind::Named(keys), Value::Blocks(blocks)) => blocks.iter().for_each(|b| self.named(keys, path, table, b)),
            (Kind::Texts | Kind::TextMap, _) if texts(key.kind, value) => self.leaf(key, path, table, node),
            // Consul's reader of HCL 1 cannot tell a value from a list of one, so it takes either.
            (_, Value::List(items)) if items.len() == 1 && key.kind.takes(&items[0].value) => {
                self.leaf(key, path, table, &Node { line, value: items[0].value.clone() });
            }
            (kind, value) if kind.takes(value) => self.leaf(key, path, table, node),
            (kind, value) => {
                let meaning = match key.effect {
                    Effect::Sets(_, meaning) => format!(" ({})", without_links(meaning)),
                    _ => String::new(),
                };
                let text = match misfit(kind, value) {
                    Some((name, inner)) => {
                        format!("has {} under {name}: it must be a text in quotes{meaning}", inner.what())
                    }
                    None => format!("is {}: it must be {}{meaning}", value.what(), kind.what()),
                };
                self.problem(line, path, text);
            }
        }
    }

    fn named(&mut self, keys: &'static Keys, path: &str, table: &str, node: &Node) {
        let Value::Map(entries) = &node.value else {
            return self.problem(node.line, path, format!("is {}: it must be an object", node.value.what()));
        };
        for entry in entries {
            let here = join(path, &entry.name);
            match &entry.node.value {
                Value::Blocks(items) | Value::List(items) => {
                    items.iter().for_each(|item| self.object(keys, &here, table, item));
                }
                _ => self.object(keys, &here, table, &entry.node),
            }
        }
    }

    fn leaf(&mut self, key: &'static Key, path: &str, table: &str, node: &Node) {
        let mut is_on = node.value.is_on();
        // A setter reports this with its own words.
        let checks_syntax = !matches!(key.effect, Effect::Sets(..));
        if let (Kind::Duration, Value::Text(text), true) = (key.kind, &node.value, checks_syntax) {
            match duration::parse(text) {
                // The value may be a misplaced secret, so it is not shown.
                Err(error @ DurationError::Go(_)) => return self.problem(node.line, path, error.to_string()),
                duration => is_on = duration != Ok(std::time::Duration::ZERO),
            }
        }
        if let Effect::Sets(set, _) = key.effect {
            self.settings.place = Place { file: Arc::from(self.file), line: node.line };
            path.clone_into(&mut self.settings.key);
            match set(self.settings, &node.value) {
                Ok(()) => self.settings.fingerprints.record(key, table, &node.value),
                Err(text) => self.problem(node.line, path, text),
            }
            self.settings.set.push((self.settings.place.clone(), path.to_owned()));
            for Note { text, harmful } in std::mem::take(&mut self.settings.notes) {
                self.warning(node.line, path, text, harmful);
            }
            if !key.moved.is_empty() {
                // Consul's own words, which operators may search for.
                let text = format!(
                    "works as before. The '{}' field is deprecated. Use the '{}' field instead.",
                    key.name, key.moved
                );
                self.warning(node.line, path, text, false);
            }
            return;
        }
        if let Effect::Refused(text) = key.effect {
            return self.problem(node.line, path, text.to_owned());
        }
        let asked = if key.default.is_empty() { is_on } else { !is_default(key, &node.value) };
        self.warn(key, path, node, asked);
    }

    /// Warns of a key without effect. `asked`: its value would make Consul behave otherwise than by default.
    fn warn(&mut self, key: &'static Key, path: &str, node: &Node, asked: bool) {
        let moved =
            if key.moved.is_empty() { String::new() } else { format!(" (Consul's name for it is now {})", key.moved) };
        let (text, harmful) = match self.inherited {
            // It is a part of a definition, which is set as a whole.
            Effect::Sets(..) => return,
            Effect::Needless(reason) => (format!("is not needed: {reason}{moved}"), false),
            Effect::Enterprise if asked => (format!("is NOT IN EFFECT: it is Consul Enterprise's{moved}"), true),
            Effect::Harmful(missing) if asked => (format!("is NOT IN EFFECT: {missing}{moved}"), true),
            Effect::Enterprise => (format!("is Consul Enterprise's and has no effect{moved}"), false),
            Effect::Obsolete => (format!("has no effect; Consul ignores it too, remove it{moved}"), false),
            _ => (format!("is known, but has no effect{moved}"), false),
        };
        self.warning(node.line, path, text, harmful);
    }

    fn warning(&mut self, line: usize, key: &str, text: String, harmful: bool) {
        self.warnings.push(Warning {
            file: self.file.to_owned(),
            line,
            key: key.to_owned(),
            text: hide_keys(&text).into(),
            harmful,
        });
    }

    fn problem(&mut self, line: usize, key: &str, text: String) {
        let key = if key.is_empty() { "the file" } else { key };
        self.problems.push(Problem { line, key: key.to_owned(), text: hide_keys(&text).into(), fits_client: false });
    }
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

fn texts(kind: Kind, value: &Value) -> bool {
    let text = |node: &Node| matches!(node.value, Value::Text(_));
    match (kind, value) {
        (Kind::Texts, Value::List(items)) => items.iter().all(text),
        (Kind::TextMap, Value::Map(entries)) => entries.iter().all(|entry| text(&entry.node)),
        (Kind::TextMap, Value::Blocks(blocks)) => blocks.len() == 1 && texts(kind, &blocks[0].value),
        _ => false,
    }
}

/// First element that is no text in a list or object of texts, with its name, or its number from 1.
fn misfit(kind: Kind, value: &Value) -> Option<(String, &Value)> {
    let is_text = |node: &Node| matches!(node.value, Value::Text(_));
    match (kind, value) {
        (Kind::Texts, Value::List(items)) => {
            let at = items.iter().position(|item| !is_text(item))?;
            Some((format!("number {}", at + 1), &items[at].value))
        }
        (Kind::TextMap, Value::Map(entries)) => {
            let entry = entries.iter().find(|entry| !is_text(&entry.node))?;
            Some((entry.name.clone(), &entry.node.value))
        }
        (Kind::TextMap, Value::Blocks(blocks)) => misfit(kind, &blocks.first()?.value),
        _ => None,
    }
}

fn is_default(key: &Key, value: &Value) -> bool {
    match value {
        Value::Bool(yes) => key.default == yes.to_string(),
        Value::Int(number) => key.default == number.to_string(),
        Value::Float(number) => key.default == number.to_string(),
        Value::Text(text) if matches!(key.kind, Kind::Duration) => {
            duration::parse(key.default) == duration::parse(text)
        }
        Value::Text(text) => key.default == text,
        _ => false,
    }
}

/// Reduces each Markdown link to its text. A key's meaning is written for the manual, and an error is read in a terminal.
fn without_links(mut markdown: &str) -> String {
    let mut plain = String::new();
    while let Some((before, target)) = markdown.split_once("](")
        && let Some(((lead, text), (_, rest))) = before.rsplit_once('[').zip(target.split_once(')'))
    {
        plain.extend([lead, text]);
        markdown = rest;
    }
    plain + markdown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_meaning_loses_its_links_and_keeps_other_brackets() {
        assert_eq!(without_links("[0](#port-0) or -1, as [a] [list](a.md#b)"), "0 or -1, as [a] list");
    }
}
