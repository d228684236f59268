//! Finds private keys in texts that are about to be printed.
//!
//! Secret stores and CI systems hand out a key as the value of a variable, so it often ends up where the name of a file is expected.
//! The error for the missing file would then quote it.
use std::{borrow::Cow, ops::Range, path::Path};

const HIDDEN: &str = "<hidden private key>";

const PEM_BEGIN: &str = "-----BEGIN";
const PEM_END: &str = "-----END";
const LABEL_END: &str = "PRIVATE KEY-----";

/// The length of a full line of a PEM block. No private key in base64 is shorter than this.
const LINE_LETTERS: usize = 64;

/// Length from which a word inside a PEM block is assumed to be base64. The check keeps advice that merely quotes the
/// BEGIN and END lines from being hidden.
const BODY_LETTERS_MIN: usize = 16;

/// The prefixes of a key in base64, where `?` matches any letter. PKCS #1, PKCS #8 and SEC 1 all start with a
/// `SEQUENCE` and a version number. The first three patterns cover the three encodings of that sequence's length. The
/// last pattern is a whole PEM text encoded in base64 again, as Kubernetes shows its secrets.
const BASE64_STARTS: [&str; 4] = ["M??CAQ", "MI??AgE", "MII???IBA", "LS0tLS1CRUdJTi"];

/// Returns `text` with a placeholder for each private key: a PEM block, or base64 without the block's first and last line.
pub fn hide_keys(text: &str) -> Cow<'_, str> {
    let (mut shown, mut rest) = (String::new(), text);
    while let Some(key) = [pem_key(rest), bare_key(rest)].into_iter().flatten().min_by_key(|key| key.start) {
        shown.extend([&rest[..key.start], HIDDEN]);
        rest = &rest[key.end..];
    }
    if shown.is_empty() { text.into() } else { (shown + rest).into() }
}

/// Returns true if what should be the name of a file is its content: a PEM text, or a key in base64.
pub fn is_file_content(path: &Path) -> bool {
    let text = path.to_string_lossy();
    text.contains(PEM_BEGIN) || bare_key(&text).is_some()
}

/// Returns a path for printing, with a placeholder for any private key that was given in place of a file name.
pub fn shown_path(path: &Path) -> String {
    hide_keys(&path.to_string_lossy()).into_owned()
}

/// Finds a key's PEM block, however its lines are broken or escaped. A block without its last line reaches to the end of the text.
fn pem_key(text: &str) -> Option<Range<usize>> {
    text.match_indices(PEM_BEGIN).find_map(|(start, _)| {
        let block = &text[start..];
        let length = block.find(PEM_END).unwrap_or(block.len());
        let (_, body) = block[..length].split_once(LABEL_END)?;
        let last_line = block[length..].find(LABEL_END).map_or(0, |at| at + LABEL_END.len());
        let has_body = body.split(|letter| !is_base64(letter)).any(|word| word.len() >= BODY_LETTERS_MIN);
        has_body.then_some(start..start + length + last_line)
    })
}

/// Finds a key in base64 that has no BEGIN and END lines. The match continues over line breaks for as long as the
/// previous line has full length.
fn bare_key(text: &str) -> Option<Range<usize>> {
    let word_length = |at: usize| text[at..].find(|letter| !is_base64(letter)).unwrap_or(text.len() - at);
    let begins_key = |at: &usize| {
        let word = &text.as_bytes()[*at..];
        let matches = |start: &str| start.bytes().zip(word).all(|(wanted, found)| [b'?', *found].contains(&wanted));
        BASE64_STARTS.into_iter().any(matches) && word_length(*at) >= LINE_LETTERS
    };
    // A base64 private key must start a word, or follow a `/` (as in `/etc/MIIE…`), an `=` or an escaped line end. In the middle of other
    // base64, a match is mere chance.
    let is_at_boundary = |at: &usize| {
        let before = &text[..*at];
        let word = before.rsplit(|letter: char| !is_base64(letter) || letter == '=').next().unwrap_or_default();
        word.is_empty() || word.ends_with('/') || before.ends_with("\\n")
    };
    let start = text.match_indices(['M', 'L']).map(|(at, _)| at).filter(begins_key).find(is_at_boundary)?;
    let mut line = start..start + word_length(start);
    while line.len() >= LINE_LETTERS {
        let rest = text[line.end..].trim_start_matches("\\r").trim_start_matches("\\n").trim_start();
        let next = text.len() - rest.len();
        if word_length(next) == 0 {
            break;
        }
        line = next..next + word_length(next);
    }
    Some(start..line.end)
}

fn is_base64(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '+' | '/' | '=')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two lines of base64 that begin like a key, and are none.
    fn body(start: &str) -> String {
        format!("{start:x<64}\n{:y<30}==", "")
    }

    #[test]
    fn a_block_is_hidden_however_its_lines_are_broken() {
        for label in ["PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY", "OPENSSH PRIVATE KEY"] {
            let pem = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----", body("b3Bl"));
            for line_end in ["\n", "\r\n", "\\n", " ", ""] {
                let text = format!("open {0}: and {0} é", pem.replace('\n', line_end));
                assert_eq!(hide_keys(&text), format!("open {HIDDEN}: and {HIDDEN} é"));
            }
            assert_eq!(hide_keys(&pem[..80]), HIDDEN);
            assert!(is_file_content(Path::new(&pem)));
        }
    }

    #[test]
    fn base64_of_each_form_is_hidden() {
        for start in ["MC4CAQAw", "MHcCAQEE", "MIGHAgEA", "MIHcAgEB", "MIIEvQIBADAN", "LS0tLS1CRUdJTiBF"] {
            for (before, line_end) in [("open ", "\n"), ("--key=", "\\n"), ("/etc/", "")] {
                let text = format!("{before}{}: no such file", body(start).replace('\n', line_end));
                assert_eq!(hide_keys(&text), format!("{before}{HIDDEN}: no such file"));
            }
            assert!(is_file_content(Path::new(&body(start))));
        }
    }

    #[test]
    fn paths_certificates_and_advice_stay() {
        let certificate = format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----", body("MIIC7jCCApSg"));
        let advice = "its lines -----BEGIN PRIVATE KEY----- and -----END PRIVATE KEY----- are missing";
        let path = "/var/run/secrets/Mesh/Leaves/0123456789abcdef0123456789abcdef0123456789abcdef/M";
        for text in ["", path, &certificate, advice] {
            assert_eq!(hide_keys(text), text);
        }
        assert!(!is_file_content(Path::new(path)));
    }
}
