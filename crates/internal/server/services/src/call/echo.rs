//! Errors that quote the caller's input. As in Go, the caller gets its own bytes back, even if they are not UTF-8.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_types::WireText;

/// Converts a text that repeats `said` to a fault. The texts are UTF-8, with replacement characters for other bytes. The caller
/// gets its own bytes back, as from Go.
pub(crate) fn repeating(text: &WireText, said: &GoStr) -> Fault {
    let (text, shown) = (text.to_string(), said.to_str_lossy());
    match text.split_once(&*shown) {
        Some((before, after)) if said.to_str().is_none() => {
            Fault::answer(GoStr::from([before.as_bytes(), said, after.as_bytes()].concat()))
        }
        _ => Fault::answer(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_is_not_utf8_is_repeated_byte_for_byte() {
        let said = GoStr::from(b"s\xff".as_slice());
        let fault = repeating(&WireText::unknown_kv_operation(&said.to_str_lossy()), &said);
        assert_eq!(fault, Fault::answer(GoStr::from(b"unknown KV operation: s\xff".as_slice())));
        let fault = repeating(&WireText::unknown_kv_operation("set!"), &GoStr::from("set!"));
        assert_eq!(fault, Fault::answer("unknown KV operation: set!"));
    }
}
