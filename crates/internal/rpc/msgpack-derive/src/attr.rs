//! Parses a field's `#[wire(...)]` attribute, and derives from its type how it is encoded.

use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::{
    Attribute, Error, Expr, ExprLit, Field, GenericArgument, Ident, Lit, LitStr, Meta, Path, PathArguments, Result,
    Token, Type,
};

/// One field of a structure.
pub(crate) struct FieldInfo<'a> {
    pub(crate) name: &'a Ident,
    pub(crate) ty: &'a Type,
    pub(crate) key: String,
    pub(crate) doc: String,
    pub(crate) role: Role,
    pub(crate) omit_empty: bool,
    pub(crate) nil_when_empty: bool,
    /// True for the carrier: the `GoStr` field to which the structure's unknown fields are attached.
    pub(crate) is_carrier: bool,
    /// The function that returns the value of the field if the input lacks it.
    pub(crate) default: Option<Path>,
}

/// How a field is encoded on the wire.
pub(crate) enum Role {
    /// Written by its own `Serialize` and `Deserialize`.
    Plain,
    /// A byte string.
    Bytes,
    /// A string that borrows from the input if possible.
    Text,
    /// Serialized by the functions `serialize` and `deserialize` of the module that `#[wire(with = "path")]` names.
    With(Path),
    /// An embedded structure, as in Go: its fields are encoded as if they were fields of the outer structure.
    Embed,
    /// Not on the wire.
    Skip,
    /// The field collects the structure's unknown fields, which are written back when it is serialized.
    Rest,
}

/// One item of `#[wire(...)]`.
enum Item {
    Key(LitStr),
    Flag(Ident),
    With(Ident, Path),
}

impl Parse for Item {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        if input.peek(LitStr) {
            return input.parse().map(Self::Key);
        }
        let name: Ident = input.parse()?;
        if !input.peek(Token![=]) {
            return Ok(Self::Flag(name));
        }
        input.parse::<Token![=]>()?;
        let path: LitStr = input.parse()?;
        Ok(Self::With(name, path.parse()?))
    }
}

impl<'a> FieldInfo<'a> {
    pub(crate) fn of(field: &'a Field, name: &'a Ident) -> Result<Self> {
        let mut info = Self {
            name,
            ty: &field.ty,
            key: pascal_case(&name.to_string()),
            doc: doc_of(&field.attrs),
            role: role_of(&field.ty),
            omit_empty: false,
            nil_when_empty: false,
            is_carrier: false,
            default: None,
        };
        for attr in field.attrs.iter().filter(|attr| attr.path().is_ident("wire")) {
            for item in attr.parse_args_with(Punctuated::<Item, Token![,]>::parse_terminated)? {
                info.apply(item)?;
            }
        }
        Ok(info)
    }

    fn apply(&mut self, item: Item) -> Result<()> {
        match item {
            Item::Key(key) if key.value().is_empty() => return Err(Error::new(key.span(), "a key is never empty")),
            Item::Key(key) => self.key = key.value(),
            Item::With(name, path) if name == "with" => self.role = Role::With(path),
            Item::With(name, path) if name == "default" => self.default = Some(path),
            Item::Flag(name) if name == "embed" => self.role = Role::Embed,
            Item::Flag(name) if name == "skip" => self.role = Role::Skip,
            Item::Flag(name) if name == "rest" => self.role = Role::Rest,
            Item::Flag(name) if name == "carrier" => self.is_carrier = true,
            Item::Flag(name) if name == "omit_empty" => self.omit_empty = true,
            Item::Flag(name) if name == "nil_when_empty" => self.nil_when_empty = true,
            Item::Flag(name) | Item::With(name, _) => {
                let known = "a key in quotes, embed, skip, rest, carrier, omit_empty, nil_when_empty, default = \"path\" or with = \"path\"";
                return Err(Error::new(name.span(), format!("expected {known}")));
            }
        }
        Ok(())
    }
}

/// Returns true if the one unnamed field of a structure has `#[wire(secret)]`, the only attribute that applies to such a field.
pub(crate) fn is_marked_secret(field: &Field) -> Result<bool> {
    let Some(attr) = field.attrs.iter().find(|attr| attr.path().is_ident("wire")) else { return Ok(false) };
    let flag: Ident = attr.parse_args()?;
    if flag == "secret" { Ok(true) } else { Err(Error::new(flag.span(), "expected secret")) }
}

/// Returns the doc comment: lines of a paragraph joined by spaces, paragraphs by line feeds.
pub(crate) fn doc_of(attrs: &[Attribute]) -> String {
    let mut doc = String::new();
    for attr in attrs.iter().filter(|attr| attr.path().is_ident("doc")) {
        let Meta::NameValue(named) = &attr.meta else { continue };
        let Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) = &named.value else { continue };
        for line in text.value().split('\n').map(str::trim) {
            let separator = match line {
                "" => "\n",
                _ if doc.is_empty() || doc.ends_with('\n') => "",
                _ => " ",
            };
            doc.push_str(separator);
            doc.push_str(line);
        }
    }
    doc.trim().to_owned()
}

/// Converts `node_name` to `NodeName`.
fn pascal_case(name: &str) -> String {
    let capitalised = |word: &str| {
        let mut letters = word.chars();
        letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect::<String>()
    };
    name.trim_start_matches("r#").split('_').map(capitalised).collect()
}

/// Returns how a field is encoded if it has no attribute, judging by its type.
///
/// Byte strings are special because serde would encode them as lists, and `Cow<str>` because serde would copy it instead of borrowing.
pub(crate) fn role_of(ty: &Type) -> Role {
    match ty {
        Type::Reference(reference) if is_byte_slice(&reference.elem) => Role::Bytes,
        Type::Path(path) => match path.path.segments.last() {
            Some(segment) if segment.ident == "Bytes" && segment.arguments.is_none() => Role::Bytes,
            Some(segment) => match (segment.ident.to_string().as_str(), first_type(&segment.arguments)) {
                ("Vec", Some(element)) if is_u8(element) => Role::Bytes,
                ("Cow", Some(element)) if is_byte_slice(element) => Role::Bytes,
                ("Cow", Some(Type::Path(element))) if element.path.is_ident("str") => Role::Text,
                ("Option", Some(inner)) if matches!(role_of(inner), Role::Bytes) => Role::Bytes,
                _ => Role::Plain,
            },
            None => Role::Plain,
        },
        _ => Role::Plain,
    }
}

fn first_type(arguments: &PathArguments) -> Option<&Type> {
    let PathArguments::AngleBracketed(arguments) = arguments else { return None };
    arguments.args.iter().find_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    })
}

/// Returns true for an `Option`.
pub(crate) fn is_option(ty: &Type) -> bool {
    matches!(ty, Type::Path(path) if path.path.segments.last().is_some_and(|segment| segment.ident == "Option"))
}

fn is_u8(ty: &Type) -> bool {
    matches!(ty, Type::Path(path) if path.path.is_ident("u8"))
}

fn is_byte_slice(ty: &Type) -> bool {
    matches!(ty, Type::Slice(slice) if is_u8(&slice.elem))
}
