//! The data model of a schema, and its text format.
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
//! Each line has a keyword, then a name and a type where the keyword needs them, and then flags. A flag may have a value after `=`. The
//! parser preserves unknown flags, so that later versions can add flags. Bytes that are special in this format or in a terminal are
//! percent-encoded.
//!
//! The older format 1 has no `# format` line, and only the flags `repeatable`, `standard_msgpack`, `default`, `deny_unknown_fields` and
//! `other`.
#![expect(missing_docs, reason = "the names are the words of the text")]
use std::fmt::{self, Display, Write};

pub(super) const REPEATABLE: &str = "repeatable";
pub const STANDARD_MSGPACK: &str = "standard_msgpack";
/// Flag for a field or an argument that the sender may omit.
pub(super) const DEFAULT: &str = "default";
pub(super) const DENY_UNKNOWN_FIELDS: &str = "deny_unknown_fields";
/// The word in a schema file that marks an enum that accepts unknown unit variants, as with `#[serde(other)]`.
pub(super) const OTHER: &str = "other";
/// In a schema file, `json=…` gives the type of a field, argument or reply in human-readable serde formats, if that differs from its type
/// in MessagePack. A UUID, for example, is `bytes` with `json=string`.
pub(super) const JSON: &str = "json";
/// In a schema file, `accepts=…` marks a type whose `Deserialize` rejects some values. It lists which of [a fixed set of trial
/// values](super::scalars) the type accepts.
pub(super) const ACCEPTS: &str = "accepts";
/// Schema flag for a number or a string that may be an encoded enum, whose variants cannot be discovered through its `Deserialize`.
pub(super) const OPAQUE: &str = "opaque";
/// In a schema file, `example=…` gives a value that the type accepts, as JSON.
pub(super) const EXAMPLE: &str = "example";
/// Flag for a variant whose payload has the type `unit`, such as `Done(())`. It distinguishes that variant from one without a payload.
pub(super) const CONTENT: &str = "content";
/// Flag for a field that `Serialize` omits for some values, as with `skip_serializing_if`.
pub(super) const SKIPPED: &str = "skipped";
/// Schema flag for a field that `Serialize` omits both when it is empty and when it is filled, or for an enum variant that it fails on.
///
/// The schema builder finds this out by generating test values of the type, and serializing them.
pub(super) const UNWRITTEN: &str = "unwritten";
/// In a schema file, `written=…` marks a type whose `Serialize` writes another kind of data than its `Deserialize` reads. For example,
/// `written=string` on a type that is read as an integer.
pub(super) const WRITTEN: &str = "written";
/// In a schema file, `writes=…` on a struct names a field that is serialized but not deserialized. On a variant, it gives the serialized
/// name if that differs from the deserialized name.
pub(super) const WRITES: &str = "writes";
/// In a schema file, `preset=…` gives a field's default value, unless the default is zero or empty.
///
/// A number or a bool is recorded as it is, any other value as a checksum, and a default that cannot be determined as `?`.
pub(super) const PRESET: &str = "preset";
/// Schema flag for a struct whose `Serialize` could not be examined, because the schema builder could not generate and serialize any test
/// value of it.
pub(super) const UNASKED: &str = "unasked";

/// The first line of a schema file in the current format, version 2. Unlike version 1, it also records what each type's `Serialize` writes
/// and which values the type rejects.
pub(super) const FORMAT_2: &str = "# format 2";

/// The names of the built-in types, which need no definition in a schema. The numeric types are also built in, but are not listed.
pub(super) const BUILT_IN: [&str; 10] =
    ["any", "unit", "bool", "char", "string", "bytes", "option", "list", "map", "tuple"];

/// Maximum nesting depth of a type such as `list<option<u8>>`.
pub(super) const DEPTH_MAX: usize = 32;

/// The keyword at the start of a line of a schema, which says what the line declares.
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
    /// Returns the keyword under which a line with this keyword is nested in a schema file, such as `Struct` for `Field`. Returns `None`
    /// for the top-level keywords.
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
    /// The name of an argument, a field or a variant. It is empty for other members, for which [`Role::has_name`] is false.
    pub name: String,
    pub ty: Type,
    pub flags: Vec<String>,
}

/// A type in a schema: either a built-in type with its type parameters in `parts`, or the name of a struct or an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Type {
    pub name: String,
    pub parts: Vec<Type>,
}

impl Definition {
    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }

    /// Returns an example of a valid value as JSON. Only a struct that rejects some combinations of field values has an example.
    pub fn example(&self) -> Option<&str> {
        values(&self.flags, EXAMPLE).next()
    }

    /// Returns true if the struct serializes a field called `name`, but does not deserialize it.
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
    /// Returns the qualified name of this field, argument or reply for compatibility reports, such as `Order.price` or `Shop.Price.reply`.
    /// `definition` is the name of its struct, enum or method.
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

    /// Returns the type of this field, argument or reply in serde formats that are human-readable, such as JSON. For example, a UUID is a
    /// string there, but bytes in MessagePack.
    pub fn json_type(&self) -> Type {
        let parsed = values(&self.flags, JSON).find_map(|text| parse_type(text, 0));
        parsed.map_or_else(|| self.ty.clone(), |(ty, _)| ty)
    }

    /// Returns an example of a valid value as JSON. A member has an example only if its type alone does not show which values are
    /// valid.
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

/// The punctuation that is percent-encoded in the names of methods, types and fields in a schema file, because it is part of the file's
/// syntax.
const IN_NAMES: &str = "%<>,";

/// Displays the first field with percent-encoding for whitespace, non-printable characters, and the punctuation in the second field. An
/// empty string is displayed as a single `%`.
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
