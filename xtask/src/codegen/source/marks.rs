//! Gives the option `debug_redact` to each field that a `Secret:` comment marks.
//!
//! A comment belongs to the code on its line, or else to the code directly below it. On a message or a oneof, it marks all fields.
//! A mark in any other place is refused, because its author expects something to be hidden.
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Range, RangeInclusive},
};

use anyhow::{Result, bail};
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption, field_descriptor_proto::Type,
    uninterpreted_option::NamePart,
};

use crate::codegen::secrets::REDACT;

// Numbers of the fields of `FileDescriptorProto` and `DescriptorProto`, of which descriptor paths consist.
const FILE_MESSAGES: i32 = 4;
const FILE_EXTENSIONS: i32 = 7;
const FIELDS: i32 = 2;
const MESSAGES: i32 = 3;
const EXTENSIONS: i32 = 6;
const ONEOFS: i32 = 8;

/// Marks the fields of a file that was parsed from `text`. `code` is that text without its `comments`.
pub(super) fn apply(file: &mut FileDescriptorProto, text: &str, code: &str, comments: &[Range<usize>]) -> Result<()> {
    let marks = find(text, code, comments);
    if marks.is_empty() {
        return Ok(());
    }
    let places = file.source_code_info.iter().flat_map(|info| &info.location);
    let spans = places.map(|place| (place.path.clone(), lines(&place.span))).collect();
    let mut marker =
        Marker { spans, marked: marks.iter().filter_map(|mark| mark.code_line).collect(), used: BTreeSet::new() };
    for (message, at) in file.message_type.iter_mut().zip(0..) {
        marker.message(message, &[FILE_MESSAGES, at]);
    }
    for (extension, at) in file.extension.iter_mut().zip(0..) {
        marker.field(extension, &[FILE_EXTENSIONS, at], false);
    }
    let is_stray = |mark: &&Mark| !mark.may_be_prose && mark.code_line.is_none_or(|line| !marker.used.contains(&line));
    if let Some(mark) = marks.iter().find(is_stray) {
        bail!(
            "{}:{}: this `Secret:` comment belongs to no field, so nothing would be hidden: give the field the option \
             `[{REDACT} = true]`, and reword the comment",
            file.name(),
            mark.line + 1
        );
    }
    Ok(())
}

/// A comment that says `Secret:`. Lines count from 0.
struct Mark {
    line: usize,
    /// The line of the code to which the comment belongs; `None` if a blank line separates them.
    code_line: Option<usize>,
    /// The mark is in lower case, as in a wrapped sentence. It hides a field, but is not refused elsewhere.
    may_be_prose: bool,
}

fn find(text: &str, code: &str, comments: &[Range<usize>]) -> Vec<Mark> {
    let (text_lines, code_lines): (Vec<_>, Vec<_>) = (text.lines().collect(), code.lines().collect());
    let line_starts: Vec<_> = [0].into_iter().chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
    let line_at = |offset: usize| line_starts.partition_point(|start| *start <= offset) - 1;
    let mut marks = Vec::new();
    // After a comment that follows code: the line and column at which it would continue, and the line of that code.
    let mut continuation = None;
    for comment in comments {
        let (line, last_line) = (line_at(comment.start), line_at(comment.end - 1));
        let before = &code[line_starts[line]..comment.start];
        let trailed = match continuation {
            _ if !before.trim().is_empty() => Some(line),
            Some((position, code_line)) if position == (line, before.len()) => Some(code_line),
            _ => None,
        };
        continuation = trailed.map(|code_line| ((last_line + 1, before.len()), code_line));
        let words = &text[comment.clone()];
        let is_certain = has_mark(words);
        if is_certain || words.lines().any(begins_with_lower_case_mark) {
            let mut below = (last_line..text_lines.len()).take_while(|at| !text_lines[*at].trim().is_empty());
            let code_line = trailed.or_else(|| below.find(|at| !code_lines[*at].trim().is_empty()));
            marks.push(Mark { line, code_line, may_be_prose: !is_certain });
        }
    }
    marks
}

/// True if the mark is a word of the comment, and not the end of a name such as `ExchangeSecret:`.
fn has_mark(comment: &str) -> bool {
    let mut found = ["Secret:", "SECRET:"].into_iter().flat_map(|mark| comment.match_indices(mark));
    found.any(|(at, _)| !comment[..at].trim_end_matches('_').ends_with(char::is_alphanumeric))
}

/// An indented `secret:` does not count, because that is a key in an example of YAML.
fn begins_with_lower_case_mark(line: &str) -> bool {
    let words = line.trim_start().trim_start_matches(['/', '*', '!']);
    words.strip_prefix(' ').unwrap_or(words).starts_with("secret:")
}

/// The lines of a span, which has three numbers if it ends on its first line, and otherwise four.
fn lines(span: &[i32]) -> RangeInclusive<usize> {
    let line = |at: usize| usize::try_from(span[at]).unwrap_or_default();
    line(0)..=line(if span.len() == 4 { 2 } else { 0 })
}

struct Marker {
    /// The lines of each declaration, by its descriptor path.
    spans: BTreeMap<Vec<i32>, RangeInclusive<usize>>,
    /// The lines of code that have a mark.
    marked: BTreeSet<usize>,
    /// The marked lines that have a field, a message or a oneof.
    used: BTreeSet<usize>,
}

impl Marker {
    fn message(&mut self, message: &mut DescriptorProto, path: &[i32]) {
        let child = |list: i32, at: i32| [path, &[list, at]].concat();
        let is_secret = self.is_marked(path, true);
        for (field, at) in message.field.iter_mut().zip(0..) {
            let in_secret_oneof = field.oneof_index.is_some_and(|oneof| self.is_marked(&child(ONEOFS, oneof), true));
            self.field(field, &child(FIELDS, at), is_secret || in_secret_oneof);
        }
        for (extension, at) in message.extension.iter_mut().zip(0..) {
            self.field(extension, &child(EXTENSIONS, at), false);
        }
        for (nested, at) in message.nested_type.iter_mut().zip(0..) {
            self.message(nested, &child(MESSAGES, at));
        }
    }

    fn field(&mut self, field: &mut FieldDescriptorProto, path: &[i32], in_secret: bool) {
        if !self.is_marked(path, field.r#type() == Type::Group) && !in_secret {
            return;
        }
        let name = vec![NamePart { name_part: REDACT.to_owned(), is_extension: false }];
        let options = &mut field.options.get_or_insert_default().uninterpreted_option;
        options.retain(|option| option.name != name);
        options.push(UninterpretedOption { name, identifier_value: Some("true".to_owned()), ..Default::default() });
    }

    /// True if the declaration at `path` has a mark. The marks within a body belong to the declarations there.
    fn is_marked(&mut self, path: &[i32], has_body: bool) -> bool {
        let Some(span) = self.spans.get(path) else { return false };
        let last = if has_body { span.start() } else { span.end() };
        let lines = self.marked.range(span.start()..=last);
        self.used.extend(lines.clone());
        lines.count() > 0
    }
}
