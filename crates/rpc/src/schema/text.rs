//! The model of a schema, and its text.
//!
//! ```text
//! # format 2
//! method Jobs.Find repeatable
//!   argument name string
//!   reply option<Job>
//! struct Job
//!   field labels map<string,u8> default
//! ```
//!
//! A line is a word that says what it declares, a name, a type, and flags. In a name, `%` and two hex digits stand for a byte that has a
//! meaning in this text or in a terminal. Unknown flags are kept, so that a later version can add some. A flag may have a value after
//! `=`. Format 1 has no first line, and only the first five flags below.
#![expect(missing_docs, reason = "the names are the words of the text")]
use std::fmt::{self, Display, Write};

pub(super) const REPEATABLE: &str = "repeatable";
pub const STANDARD_MSGPACK: &str = "standard_msgpack";
/// A field may be missing.
pub(super) const DEFAULT: &str = "default";
pub(super) const DENY_UNKNOWN_FIELDS: &str = "deny_unknown_fields";
/// An enum takes unknown variants without content.
pub(super) const OTHER: &str = "other";
/// The type in JSON and in the compact form, if it differs.
pub(super) const JSON: &str = "json";
/// The [tried values](super::scalars) that a part of the type accepts, if it refuses some.
pub(super) const ACCEPTS: &str = "accepts";
/// The type may be an enum that travels as a number or a string.
pub(super) const OPAQUE: &str = "opaque";
/// A value in JSON that the type accepts.
pub(super) const EXAMPLE: &str = "example";
/// A variant has content, although its type is `unit`.
pub(super) const CONTENT: &str = "content";
/// `Serialize` leaves a field out for some value.
pub(super) const SKIPPED: &str = "skipped";
/// `Serialize` leaves a field out for every value, or refuses a variant.
pub(super) const UNWRITTEN: &str = "unwritten";
/// The kind of value that `Serialize` writes, if `Deserialize` reads another.
pub(super) const WRITTEN: &str = "written";
/// A field that a struct writes and does not read, or the name that a variant is written with.
pub(super) const WRITES: &str = "writes";
/// The default of a field, unless it is empty: a number, a bool, a checksum, or `?`.
pub(super) const PRESET: &str = "preset";
/// No value of a struct could be made, so its `Serialize` was not asked.
pub(super) const UNASKED: &str = "unasked";

/// The first line of a schema that has all these flags.
pub(super) const FORMAT_2: &str = "# format 2";

/// The types that have no definition, except numbers.
pub(super) const BUILT_IN: [&str; 10] =
    ["any", "unit", "bool", "char", "string", "bytes", "option", "list", "map", "tuple"];

/// Deepest nesting of `<…>`.
pub(super) const DEPTH_MAX: usize = 32;

/// The first word of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Method,
    Struct,
    Enum,
    Argument,
    Field,
    Variant,
    Requests,
    Reply,
    Replies,
    Watched,
    Error,
}

const ROLES: [(Role, &str); 11] = [
    (Role::Method, "method"),
    (Role::Struct, "struct"),
    (Role::Enum, "enum"),
    (Role::Argument, "argument"),
    (Role::Field, "field"),
    (Role::Variant, "variant"),
    (Role::Requests, "requests"),
    (Role::Reply, "reply"),
    (Role::Replies, "replies"),
    (Role::Watched, "watched"),
    (Role::Error, "error"),
];

impl Role {
    /// Returns the definition that has such members, or `None` for a definition.
    fn parent(self) -> Option<Self> {
        match self {
            Self::Method | Self::Struct | Self::Enum => None,
            Self::Field => Some(Self::Struct),
            Self::Variant => Some(Self::Enum),
            _ => Some(Self::Method),
        }
    }

    pub fn has_name(self) -> bool {
        self == Self::Argument || self.parent() != Some(Self::Method)
    }
}

/// A method, a struct or an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub role: Role,
    pub name: String,
    pub flags: Vec<String>,
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub role: Role,
    /// Empty unless [`Role::has_name`].
    pub name: String,
    pub ty: Type,
    pub flags: Vec<String>,
}

/// A built-in type with its parts, or the name of a struct or an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Type {
    pub name: String,
    pub parts: Vec<Type>,
}

impl Definition {
    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }

    /// Returns a value in JSON, for a struct that does not accept every combination of its fields.
    pub fn example(&self) -> Option<&str> {
        values(&self.flags, EXAMPLE).next()
    }

    /// Returns true for a field that the struct writes, and does not read.
    pub fn only_writes(&self, name: &str) -> bool {
        values(&self.flags, WRITES).any(|written| written == name)
    }

    pub fn all(&self, role: Role) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |member| member.role == role)
    }

    pub fn type_of(&self, role: Role) -> Option<&Type> {
        self.all(role).next().map(|member| &member.ty)
    }

    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.role.has_name() && member.name == name)
    }
}

impl Member {
    /// Returns the name by which reports refer to this member of a definition.
    pub(super) fn place_in(&self, definition: &str) -> String {
        if self.role.has_name() { format!("{definition}.{}", self.name) } else { format!("{definition}.{}", self.role) }
    }

    /// Returns true for an argument or a field that a peer may leave out.
    pub fn is_optional(&self) -> bool {
        self.has(DEFAULT)
    }

    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }

    /// Returns false for a variant that is written as its name alone.
    pub fn has_content(&self) -> bool {
        self.ty.name != "unit" || self.has(CONTENT)
    }

    /// Returns the type that it has in JSON and in the compact form.
    pub fn json_type(&self) -> Type {
        let parsed = values(&self.flags, JSON).find_map(|text| parse_type(text, 0));
        parsed.map_or_else(|| self.ty.clone(), |(ty, _)| ty)
    }

    /// Returns a value in JSON, if the type does not show which values it accepts.
    pub fn example(&self) -> Option<&str> {
        values(&self.flags, EXAMPLE).next()
    }
}

/// Returns the values of the flags `name=value`.
pub(super) fn values<'f>(flags: &'f [String], name: &'f str) -> impl Iterator<Item = &'f str> {
    flags.iter().filter_map(move |flag| flag.strip_prefix(name)?.strip_prefix('='))
}

impl Type {
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), parts: Vec::new() }
    }

    pub(super) fn has_any(&self) -> bool {
        self.name == "any" || self.parts.iter().any(Self::has_any)
    }
}

impl Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(ROLES[*self as usize].1)
    }
}

impl Display for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = |f: &mut fmt::Formatter<'_>, flags: &[String]| {
            flags.iter().try_for_each(|flag| write!(f, " {}", Escaped(flag, "%")))?;
            writeln!(f)
        };
        write!(f, "{} {}", self.role, Escaped(&self.name, IN_NAMES))?;
        end(f, &self.flags)?;
        for Member { role, name, ty, flags } in &self.members {
            match role.has_name() {
                true => write!(f, "  {role} {} {ty}", Escaped(name, IN_NAMES))?,
                false => write!(f, "  {role} {ty}")?,
            }
            end(f, flags)?;
        }
        Ok(())
    }
}

impl Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Escaped(&self.name, IN_NAMES).fmt(f)?;
        for (position, part) in self.parts.iter().enumerate() {
            write!(f, "{}{part}", if position == 0 { '<' } else { ',' })?;
        }
        if self.parts.is_empty() { Ok(()) } else { f.write_char('>') }
    }
}

/// The punctuation that is escaped in a name.
const IN_NAMES: &str = "%<>,";

/// Writes a word, with this punctuation escaped. The empty word is a `%` alone.
struct Escaped<'a>(&'a str, &'static str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_char('%');
        }
        self.0.chars().try_for_each(|letter| {
            if letter.is_alphanumeric() || (letter.is_ascii_graphic() && !self.1.contains(letter)) {
                return f.write_char(letter);
            }
            letter.encode_utf8(&mut [0; 4]).bytes().try_for_each(|byte| write!(f, "%{byte:02x}"))
        })
    }
}

fn unescape(word: &str) -> Option<String> {
    if word == "%" {
        return Some(String::new());
    }
    let mut pieces = word.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok().filter(|name| !name.is_empty())
}

/// An error from parsing the text of a [`Schema`](crate::Schema).
#[derive(Debug, thiserror::Error)]
#[error("line {line} is not a part of a schema, such as `method Shop.Price` or, below it, `argument item string`")]
pub struct SchemaError {
    line: usize,
}

pub(super) fn parse(text: &str) -> Result<Vec<Definition>, SchemaError> {
    let mut definitions = Vec::new();
    for (words, line) in text.lines().map(str::trim).zip(1..) {
        if !words.is_empty() && !words.starts_with('#') {
            parse_line(words, &mut definitions).ok_or(SchemaError { line })?;
        }
    }
    Ok(definitions)
}

fn parse_line(line: &str, definitions: &mut Vec<Definition>) -> Option<()> {
    let mut words = line.split_whitespace();
    let first = words.next()?;
    let &(role, _) = ROLES.iter().find(|(_, word)| *word == first)?;
    let name = if role.has_name() { unescape(words.next()?)? } else { String::new() };
    let Some(parent) = role.parent() else {
        definitions.push(Definition {
            role,
            name,
            flags: words.map(unescape).collect::<Option<_>>()?,
            members: Vec::new(),
        });
        return Some(());
    };
    let (ty, "") = parse_type(words.next()?, 0)? else { return None };
    let member = Member { role, name, ty, flags: words.map(unescape).collect::<Option<_>>()? };
    definitions.last_mut().filter(|definition| definition.role == parent)?.members.push(member);
    Some(())
}

/// Returns the type at the front of `text`, and the rest.
fn parse_type(text: &str, depth: usize) -> Option<(Type, &str)> {
    let (name, mut rest) = text.split_at(text.find(['<', ',', '>']).unwrap_or(text.len()));
    let mut ty = Type::named(unescape(name).filter(|_| depth <= DEPTH_MAX)?);
    while let Some(inner) = rest.strip_prefix(if ty.parts.is_empty() { '<' } else { ',' }) {
        let (part, after) = parse_type(inner, depth + 1)?;
        ty.parts.push(part);
        rest = after;
    }
    if !ty.parts.is_empty() {
        rest = rest.strip_prefix('>')?;
    }
    Some((ty, rest))
}
