//! Arrays in the syntax of C, Go or C#: Wireshark's "C Arrays", `xxd -i`.

use super::section::{Origin, Piece, Section};

/// Returns true if the text looks like array literals in source code, as in `char peer0_0[] = {`: its first `{` follows a name.
pub(super) fn is(text: &str) -> bool {
    let mut code = text.lines().map(without_comments).filter(|line| !line.trim().is_empty());
    code.find_map(|line| line.split_once('{').map(|(name, _)| name.contains(char::is_alphabetic))).unwrap_or_default()
}

/// Parses the byte array literals in C, Go or C# source text, such as the output of `xxd -i`. Each array becomes one `Piece`.
///
/// # Errors
/// A value is not a byte. The error names its line.
pub(super) fn read(text: &str) -> Result<Vec<Section>, String> {
    let mut section = Section::default();
    let mut within = false;
    for (number, line) in text.lines().enumerate() {
        let mut line = without_comments(line);
        if let Some((name, rest)) = line.split_once('{') {
            let party = |party: usize| name.contains(&format!("peer{party}_")).then_some(Origin::Party(party));
            let by = party(0).or_else(|| party(1)).unwrap_or(Origin::Unknown);
            section.followed |= by != Origin::Unknown;
            section.pieces.push(Piece { at: None, by, bytes: Vec::new() });
            (line, within) = (rest.to_owned(), true);
        }
        let Some(piece) = section.pieces.last_mut().filter(|_| within) else { continue };
        let (values, ends) = line.split_once('}').map_or((line.as_str(), false), |(values, _)| (values, true));
        for word in values.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
            let value = match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
                Some(digits) => u8::from_str_radix(digits, 16),
                None => word.parse(),
            };
            piece.bytes.push(value.map_err(|_| format!("line {}: {word:?} is no byte", number + 1))?);
        }
        within = !ends;
    }
    Ok(vec![section])
}

/// Removes `/* … */` and `// …` from a line. A comment's text may itself contain `*/`.
fn without_comments(line: &str) -> String {
    let (before, comment) = line.split_once("/*").unwrap_or((line, ""));
    let after = comment.rsplit_once("*/").map_or("", |(_, after)| after);
    let whole = format!("{before}{after}");
    whole.split_once("//").map_or(whole.as_str(), |(code, _)| code).to_owned()
}
