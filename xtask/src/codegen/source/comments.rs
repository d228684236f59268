//! Finds every comment of a `.proto` file. Descriptors keep only the comments directly before and after a declaration.
use std::ops::Range;

/// Returns the byte range of each comment. A `//` comment ends before its line break.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let position = |end: &[u8], from: usize| text[from..].windows(end.len()).position(|it| it == end);
    let (mut comments, mut quote, mut at) = (Vec::new(), None, 0);
    while at < text.len() {
        let start = at;
        at += 1;
        match (quote, &text[start..]) {
            (Some(_), [b'\\', ..]) => at += 1,
            (Some(open), [byte, ..]) if *byte == open || *byte == b'\n' => quote = None,
            (None, [open @ (b'"' | b'\''), ..]) => quote = Some(*open),
            (None, [b'/', b'/', ..]) => {
                at = position(b"\n", start).map_or(text.len(), |length| start + length);
                comments.push(start..at);
            }
            (None, [b'/', b'*', ..]) => {
                at = position(b"*/", start + 2).map_or(text.len(), |length| start + length + 4);
                comments.push(start..at);
            }
            _ => {}
        }
    }
    comments
}

/// Returns the text with spaces in place of its comments. Lines and byte offsets stay the same.
pub(super) fn blanked(text: &[u8], comments: &[Range<usize>]) -> Vec<u8> {
    let mut code = text.to_vec();
    for comment in comments {
        code[comment.clone()].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
    }
    code
}
