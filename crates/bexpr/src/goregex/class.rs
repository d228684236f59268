//! Character classes: brackets, `\d` and the like, `[:alpha:]`, `\pL`.

use std::sync::OnceLock;

use regex_syntax::hir::{Class, HirKind};

use super::charset::{CharSet, NamedClass, Range};
use super::parse::{Error, check_utf8, escape, next_char};
use super::scripts::SCRIPTS;

const DIGIT: &[Range] = &[('0', '9')];
const SPACE: &[Range] = &[('\t', '\n'), ('\x0c', '\r'), (' ', ' ')];
const WORD: &[Range] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];

/// POSIX classes.
const POSIX: &[(&str, &[Range])] = &[
    ("alnum", &[('0', '9'), ('A', 'Z'), ('a', 'z')]),
    ("alpha", &[('A', 'Z'), ('a', 'z')]),
    ("ascii", &[('\0', '\x7f')]),
    ("blank", &[('\t', '\t'), (' ', ' ')]),
    ("cntrl", &[('\0', '\x1f'), ('\x7f', '\x7f')]),
    ("digit", DIGIT),
    ("graph", &[('!', '~')]),
    ("lower", &[('a', 'z')]),
    ("print", &[(' ', '~')]),
    ("punct", &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')]),
    ("space", &[('\t', '\r'), (' ', ' ')]),
    ("upper", &[('A', 'Z')]),
    ("word", WORD),
    ("xdigit", &[('0', '9'), ('A', 'F'), ('a', 'f')]),
];

/// Go's general categories, as of 1.24: exact names only.
const CATEGORIES: &[&str] = &[
    "C", "Cc", "Cf", "Co", "Cs", "L", "Ll", "Lm", "Lo", "Lt", "Lu", "M", "Mc", "Me", "Mn", "N", "Nd", "Nl", "No", "P",
    "Pc", "Pd", "Pe", "Pf", "Pi", "Po", "Ps", "S", "Sc", "Sk", "Sm", "So", "Z", "Zl", "Zp", "Zs",
];

/// The class a backslash begins, if it is one: `\d`, `\pL`, `\p{Greek}`.
pub(super) fn escaped(text: &[u8]) -> Result<Option<(NamedClass, &[u8])>, Error> {
    let [b'\\', letter, rest @ ..] = text else { return Ok(None) };
    let ranges = match letter.to_ascii_lowercase() {
        b'p' => return unicode(text).map(Some),
        b'd' => DIGIT,
        b's' => SPACE,
        b'w' => WORD,
        _ => return Ok(None),
    };
    Ok(Some((NamedClass { ranges, is_negated: letter.is_ascii_uppercase() }, rest)))
}

fn unicode(text: &[u8]) -> Result<(NamedClass, &[u8]), Error> {
    let (first, after) = next_char(&text[2..])?;
    let (name, rest) = if first == '{' {
        let Some(end) = text.iter().position(|byte| *byte == b'}') else {
            check_utf8(text)?;
            return Err(Error::new("invalid character class range", text));
        };
        check_utf8(&text[3..end])?;
        (&text[3..end], &text[end + 1..])
    } else {
        (&text[2..text.len() - after.len()], after)
    };
    let unnegated = name.strip_prefix(b"^");
    let is_negated = (text[1] == b'P') != unnegated.is_some();
    let name = std::str::from_utf8(unnegated.unwrap_or(name)).unwrap_or_default();
    let ranges = unicode_table(name)
        .ok_or_else(|| Error::new("invalid character class range", &text[..text.len() - rest.len()]))?;
    Ok((NamedClass { ranges, is_negated }, rest))
}

/// Members of a Unicode category or script. Each table is loaded once, and all patterns share it.
pub(crate) fn unicode_table(name: &str) -> Option<&'static [Range]> {
    const COUNT: usize = CATEGORIES.len() + SCRIPTS.len();
    static TABLES: [OnceLock<Option<Vec<Range>>>; COUNT] = [const { OnceLock::new() }; COUNT];
    match name {
        "Any" => return Some(&[('\0', char::MAX)]),
        // Surrogates, which are in no text.
        "Cs" => return Some(&[]),
        _ => {}
    }
    let index = CATEGORIES.iter().chain(SCRIPTS).position(|known| *known == name)?;
    let load = || {
        let class = match name {
            // Without the unassigned, which Go keeps out of C.
            "C" => r"[\p{Cc}\p{Cf}\p{Co}]".to_owned(),
            _ if index < CATEGORIES.len() => format!("\\p{{gc={name}}}"),
            _ => format!("\\p{{sc={name}}}"),
        };
        match regex_syntax::parse(&class).ok()?.kind() {
            HirKind::Class(Class::Unicode(class)) => Some(class.iter().map(|it| (it.start(), it.end())).collect()),
            // A class with one member, such as Zl.
            HirKind::Literal(only) => Some(std::str::from_utf8(&only.0).ok()?.chars().map(|it| (it, it)).collect()),
            _ => None,
        }
    };
    TABLES[index].get_or_init(load).as_deref()
}

/// A class in brackets, which `text` begins with. `posix_tail` is the length of the pattern's tail from its last `:]`.
pub(super) fn bracketed(text: &[u8], fold: bool, posix_tail: Option<usize>) -> Result<(CharSet, &[u8]), Error> {
    let mut rest = &text[1..];
    let unnegated = rest.strip_prefix(b"^");
    rest = unnegated.unwrap_or(rest);
    let (mut ranges, mut named) = (Vec::new(), Vec::new());
    let mut is_first = true;
    while is_first || rest.first() != Some(&b']') {
        is_first = false;
        if posix_tail.is_some_and(|tail| tail < rest.len())
            && let Some((class, after)) = posix(rest)?
        {
            named.push(class);
            rest = after;
        } else if let Some((class, after)) = escaped(rest)? {
            named.push(class);
            rest = after;
        } else {
            let (range, after) = range(rest, text)?;
            ranges.extend(range);
            rest = after;
        }
    }
    Ok((CharSet::new(ranges, named, fold, unnegated.is_some()), &rest[1..]))
}

/// `[:name:]`, inside brackets.
fn posix(text: &[u8]) -> Result<Option<(NamedClass, &[u8])>, Error> {
    let [b'[', b':', inner @ ..] = text else { return Ok(None) };
    let Some(end) = inner.windows(2).position(|window| window == b":]") else { return Ok(None) };
    let name = &inner[..end];
    let bare = name.strip_prefix(b"^").unwrap_or(name);
    let (token, rest) = text.split_at(end + 4);
    match POSIX.iter().find(|(known, _)| known.as_bytes() == bare) {
        Some((_, ranges)) => Ok(Some((NamedClass { ranges, is_negated: bare.len() < name.len() }, rest))),
        None => Err(Error::new("invalid character class range", token)),
    }
}

/// One character or a range of characters, inside brackets; `None` if it has only surrogates.
fn range<'a>(text: &'a [u8], whole: &[u8]) -> Result<(Option<Range>, &'a [u8]), Error> {
    let (low, mut rest) = class_char(text, whole)?;
    let mut high = low;
    if let [b'-', next, ..] = rest
        && *next != b']'
    {
        (high, rest) = class_char(&rest[1..], whole)?;
        if high < low {
            return Err(Error::new("invalid character class range", &text[..text.len() - rest.len()]));
        }
    }
    // Surrogates are in no text, and are no `char`.
    let (low, high) = (char::from_u32(low).unwrap_or('\u{e000}'), char::from_u32(high).unwrap_or('\u{d7ff}'));
    Ok(((low <= high).then_some((low, high)), rest))
}

fn class_char<'a>(text: &'a [u8], whole: &[u8]) -> Result<(u32, &'a [u8]), Error> {
    match text {
        [] => Err(Error::new("missing closing ]", whole)),
        [b'\\', ..] => escape(text),
        _ => next_char(text).map(|(char, rest)| (u32::from(char), rest)),
    }
}
