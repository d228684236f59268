mod recorded; // both directions against Go's own results
mod responses; // encoding
mod sharing; // the cache of encodings

use crate::{Document, Style};

fn compact(document: &Document) -> String {
    String::from_utf8(document.encode_now(Style::Compact).unwrap().into()).unwrap()
}
