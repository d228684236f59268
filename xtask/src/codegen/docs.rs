//! Makes Rust documentation of comments. A comment is not written for rustdoc, which would compile its examples as doctests.
//!
//! prost's feature `cleanup-markdown` is not enough, because it turns a block that is marked as `rust` into a doctest.
use prost_reflect::prost_types::FileDescriptorProto;

/// What every code block of Markdown has in one of its lines, also within a list or a quotation.
const CODE_BLOCK_SIGNS: [&str; 4] = ["```", "~~~", "    ", "\t"];

/// Replaces the comments of each declaration with its [`documentation`].
pub(super) fn prepare(file: &mut FileDescriptorProto) {
    for place in file.source_code_info.iter_mut().flat_map(|info| &mut info.location) {
        place.leading_detached_comments.clear();
        let (leading, trailing) = (place.leading_comments.take(), place.trailing_comments.take());
        let comments: Vec<_> = leading.iter().chain(&trailing).map(|it| it.strip_suffix('\n').unwrap_or(it)).collect();
        place.leading_comments = (!comments.is_empty()).then(|| documentation(&comments.join("\n\n")));
    }
}

/// Returns a comment as `///` lines.
pub(super) fn doc_comment(comment: &str, indent: &str) -> String {
    documentation(comment).lines().map(|line| format!("{indent}/// {line}\n")).collect()
}

/// Returns a comment as Markdown without a doctest: a comment that may have a code block becomes one block of plain text.
fn documentation(comment: &str) -> String {
    let comment = comment.replace(is_rejected_by_rustc, " ");
    if !CODE_BLOCK_SIGNS.iter().any(|sign| comment.contains(sign)) {
        return comment;
    }
    // Only a run of at least as many backticks closes a fence.
    let longest_run = comment.split(|it| it != '`').map(str::len).max().unwrap_or_default();
    let fence = "`".repeat(longest_run.max(2) + 1);
    format!("{fence}text\n{comment}\n{fence}")
}

/// True for a carriage return, and for the characters that change the direction of text.
fn is_rejected_by_rustc(character: char) -> bool {
    matches!(character, '\r' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
