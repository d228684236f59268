//! The syntax of AWS's shared files, as the AWS SDK for Go reads it.
//!
//! reqsign keeps the quotes around a value, and general INI parsers have no nested settings, which a line's indentation makes:
//!
//! ```text
//! [profile  web]             # the section "profile web"
//! Region: "eu-west-1"        # the key "region", and a value without its quotes
//!   output = json            # "output": an indented line is nested only below a key without a value
//! s3 =
//!   endpoint_url = https://… # "s3.endpoint_url"
//! ```
use std::collections::BTreeMap;

/// Values by key, in lower case. The key of a nested setting is `PARENT.KEY`.
pub(crate) type Section = BTreeMap<String, String>;

/// Longest key, as it is copied for each setting that is nested below it. Longer keys are cut off.
const KEY_CHARS_MAX: usize = 64;

const BLANKS: [char; 2] = [' ', '\t'];
const COMMENT_MARKS: [char; 2] = ['#', ';'];

/// Returns the sections by name. Repeated sections are merged, the last value of a key wins, and malformed lines are skipped.
pub(crate) fn parse(file: &str) -> BTreeMap<String, Section> {
    let mut sections = BTreeMap::<String, Section>::new();
    let mut current = None;
    // The last key of the section that is not nested.
    let mut parent = String::new();
    for line in file.lines().map(without_comment).filter(|line| !line.is_empty()) {
        if let Some(name) = section_name(line) {
            current = Some(sections.entry(name).or_default());
            parent.clear();
            continue;
        }
        let Some(section) = &mut current else { continue };
        let above = section.get_mut(&parent).filter(|_| line.starts_with(BLANKS));
        match (setting(line), above) {
            (Some((key, value)), Some(above)) if above.is_empty() => {
                section.insert(format!("{parent}.{key}"), value);
            }
            (Some((key, value)), _) => {
                parent.clone_from(&key);
                section.insert(key, value);
            }
            (None, Some(continued)) if !continued.is_empty() => continued.extend(["\n", line.trim_start()]),
            (None, _) => {}
        }
    }
    sections
}

/// Removes a comment, which begins a line or follows white space, and the white space at the end.
fn without_comment(line: &str) -> &str {
    let mut marks = line.match_indices(COMMENT_MARKS).map(|(at, _)| &line[..at]);
    marks.find(|before| before.is_empty() || before.ends_with(BLANKS)).unwrap_or(line).trim_end()
}

fn section_name(line: &str) -> Option<String> {
    let name = line.trim_start().strip_prefix('[')?.split_once(']')?.0.trim();
    Some(match name.split_once(BLANKS) {
        // The AWS CLI writes quotes around a name that has a space.
        Some((kind, name)) => format!("{kind} {}", unquoted(name.trim_start())),
        None => name.to_owned(),
    })
}

fn setting(line: &str) -> Option<(String, String)> {
    let (key, value) = line.split_once(['=', ':'])?;
    let key = key.trim().chars().take(KEY_CHARS_MAX).map(|letter| letter.to_ascii_lowercase()).collect();
    Some((key, unquoted(value.trim()).to_owned()))
}

/// Removes one pair of quotes around the whole text. A command such as `"/a b/c" "d"` keeps its quotes.
fn unquoted(text: &str) -> &str {
    let inside = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote));
    inside('"').or_else(|| inside('\'')).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn lines_are_read_as_by_the_sdk() {
        for (lines, expected) in [
            ("a = b # c\n# a = x\n ; a = y\nd=e#f", "a=b|d=e#f"),
            ("A: 'b'\r\nc = \"d\" ; e\r\nf = http://g\nh: i=", "a=b|c=d|f=http://g|h=i="),
            ("a = \"b c\" \"d\"\ne = \"", "a=\"b c\" \"d\"|e=\""),
            ("a = 1\ns3 = # c\n  a = 2\n\n\tb = 3\nc = 4", "a=1|c=4|s3=|s3.a=2|s3.b=3"),
            ("  a = 1\n  b = 2", "a=1|b=2"),
            ("a = b \\\n  c\nstray", "a=b \\\nc"),
            ("a = 1\nb =\n[other]\nc = 2\n[ profile\t 'p' ]# c\n  a = 3", "a=3|b="),
        ] {
            let sections = parse(&format!("outside = 1\n[profile p]\n{lines}"));
            let pairs: Vec<_> = sections["profile p"].iter().map(|(key, value)| format!("{key}={value}")).collect();
            assert_eq!(pairs.join("|"), expected, "{lines}");
        }
    }

    proptest! {
        #[test]
        fn nested_lines_never_change_a_setting_of_the_profile(nested in "([ \t][a =:#;'\"ä\\]]{0,8}\n){0,6}") {
            let sections = parse(&format!("[p]\na = 1\ns3 =\n{nested}"));
            prop_assert_eq!(&sections["p"]["a"], "1");
        }
    }
}
