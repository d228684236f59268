//! Writes small sets of `.proto` files with awkward names, nesting, options, comments and imports. Nearly all are valid protobuf.
use std::collections::BTreeSet;

use fastrand::Rng;

use super::workspace::{IMPORT_LIMITS, READ, Set};

// The lists of names are separated by spaces. They have keywords, names that differ only in case or underscores, and names that
// Rust's prelude, prost, tonic or the crates themselves use. A name with a `?` is rare, because it often fails its whole set.
const FOLDERS: &str = "pbshop pbshop/v1 pbshop/order pbshop/shop_client type self gen crate 2024 my-api v1.0 methods hidden \
    generated tonic prost core std google/api Shop";
const PACKAGES: &str = "shop shop.v1 shop.v2 shop.internal shop.order Shop.V1 acme.shop acme.type acme.self.gen google.type \
    google.api methods modules packages secrets std core tonic prost.bytes v1.shop hashicorp.consul.shop.v1 \
    hashicorp.consul.shop.v2 a_b.c a.b_c";
const TYPES: &str = "Order order Item Kind State Self Type Option Result Box Vec String Some None Ok Default Debug Clone \
    Message HTTPHeader HttpHeader Api32 Bool I32 Str Super Crate Gen Inner Hidden ShopClient V1 Std Core _1? T Error Entry";
const FIELDS: &str = "id name kind set_kind type self Self super crate extern async gen move box fn default clear clone \
    encoded_len fooBar foo_bar ID _1 _x x_ value field tag buf f builder item order state inner password";
const VALUES: &str = "UNKNOWN NONE SOME OK ERR ERROR SELF TYPE 1 2D DEFAULT a A_B AB";
const SERVICES: &str = "Shop Shop Shop shop_api ShopAPI Order Self Type Public Service Future Result Send Error Std Core \
    ProconsulTypes GetSvc? Context? T? Box?";
const METHODS: &str = "Get Get get_all List Watch move Type Self self Crate gen Clone Into Drop Ready Connect Call Inner \
    GrpcRow GrpcMethod METHODS String Vec u8 _1 Default New?";
const SCALARS: &str = "string bytes bool int32 uint64 sint64 fixed32 float double";
const MAP_KEYS: &str = "string int32 uint64 bool";

/// Well-known messages, with the files that declare them.
const WELL_KNOWN: [(&str, &str); 8] = [
    ("any", "Any"),
    ("descriptor", "DescriptorProto.ReservedRange"),
    ("duration", "Duration"),
    ("empty", "Empty"),
    ("struct", "Value"),
    ("wrappers", "BytesValue"),
    ("wrappers", "StringValue"),
    ("wrappers", "UInt32Value"),
];

const COMMENTS: [&str; 12] = [
    "// Plain words.",
    "/// Three slashes, [a link][to.Something] and <html>.",
    "//! Not Rust's inner comment.",
    "/** A block\n * with stars. */",
    "// An example:\n//\n//     not = rust",
    "//\tAfter a tab.",
    "// ```\n// not rust\n// ```",
    "// ```rust\n// not rust\n// ```",
    "// ~~~ never closed",
    "// - In a list:\n//\n//   ````go\n//   ```\n//   ````",
    "// >     quoted code",
    "// A carriage\rreturn, and \u{202e}another direction.",
];

/// Returns the set of a seed: up to four files, each of which may import those before it.
pub(in crate::codegen) fn set(seed: u64) -> Set {
    let mut writer = Writer { rng: Rng::with_seed(seed), ..Writer::default() };
    let count = writer.rng.usize(1..=4);
    let public = writer.rng.usize(0..=count);
    (0..count).map(|at| writer.file(at, at < public)).collect()
}

/// A message or an enum that a field may have.
#[derive(Clone)]
struct Type {
    full_name: String,
    /// The path by which it is imported.
    file: String,
    /// The last value, if it is an enum.
    value: Option<String>,
    is_proto2: bool,
}

#[derive(Default)]
struct Writer {
    rng: Rng,
    /// The full names that are in use.
    names: BTreeSet<String>,
    types: Vec<Type>,
    /// The custom options for fields, each with its file.
    options: Vec<(String, String)>,
    // The current file.
    path: String,
    is_proto2: bool,
    imports: BTreeSet<String>,
}

impl Writer {
    fn one_in(&mut self, times: u8) -> bool {
        self.rng.u8(..times) == 0
    }

    fn pick(&mut self, words: &'static str) -> &'static str {
        let words: Vec<_> = words.split_whitespace().collect();
        loop {
            let word = words[self.rng.usize(..words.len())];
            if !word.ends_with('?') || self.one_in(10) {
                return word.trim_end_matches('?');
            }
        }
    }

    /// Picks an entry of a list whose last entry fails with stock tonic.
    fn rarely_last<T: Copy>(&mut self, list: &[T]) -> T {
        let choices = list.len() - usize::from(!self.one_in(10));
        list[self.rng.usize(..choices)]
    }

    /// Picks a name that is free in a scope, which is empty or ends with a dot.
    fn name(&mut self, scope: &str, words: &'static str) -> String {
        let name = self.pick(words).to_owned();
        self.free(scope, name)
    }

    /// Makes a name unique in its scope. It may rarely resemble another name, so that both are the same in Rust.
    fn free(&mut self, scope: &str, mut name: String) -> String {
        let plain = |name: &str| name.replace('_', "").to_lowercase();
        let may_resemble = self.one_in(4);
        let is_taken = |name: &str| self.names.iter().any(|it| it == name || !may_resemble && plain(it) == plain(name));
        while is_taken(&format!("{scope}{name}")) {
            name.push('2');
        }
        self.names.insert(format!("{scope}{name}"));
        name
    }

    fn comment(&mut self) -> String {
        format!("{}\n", if self.one_in(3) { self.rarely_last(&COMMENTS) } else { COMMENTS[0] })
    }

    /// Concatenates up to `most` declarations, each with a comment.
    fn several(&mut self, most: usize, mut declare: impl FnMut(&mut Self) -> String) -> String {
        (0..self.rng.usize(0..=most)).map(|_| self.comment() + &declare(self)).collect()
    }

    fn file(&mut self, at: usize, is_public: bool) -> (String, String) {
        let group = if is_public { "" } else { "own/" };
        self.path = format!("{group}{}/file{at}.proto", self.pick(FOLDERS));
        self.is_proto2 = self.one_in(3);
        self.imports.clear();
        let (scope, package) = match self.pick(PACKAGES) {
            _ if self.one_in(20) => (String::new(), String::new()),
            name => (format!("{name}."), format!("package {name};\n")),
        };
        self.names.extend(scope.match_indices('.').map(|(end, _)| scope[..end].to_owned()));
        let mut body = if self.one_in(4) { self.option(&scope, at) } else { String::new() };
        if body.is_empty() || self.one_in(2) {
            body += &self.several(1, |writer| writer.enumeration(&scope));
            body += &self.message(&scope, 0);
            body += &self.several(1, |writer| writer.message(&scope, 1));
            body += &self.several(1, |writer| writer.service(&scope));
        }
        let imports = self.imports.iter().filter(|file| **file != self.path);
        let imports: String = imports.map(|file| format!("import \"{file}\";\n")).collect();
        let (mark, syntax) = (if self.one_in(8) { "\u{feff}" } else { "" }, if self.is_proto2 { 2 } else { 3 });
        let text =
            format!("{mark}{}\nsyntax = \"proto{syntax}\";\n{package}{IMPORT_LIMITS}\n{imports}{body}", self.comment());
        let text = if self.one_in(8) { text.replace('\n', "\r\n") } else { text };
        (format!("{}/{}", if is_public { "proto-public" } else { "proto" }, self.path), text)
    }

    fn option(&mut self, scope: &str, at: usize) -> String {
        self.imports.insert("google/protobuf/descriptor.proto".to_owned());
        self.options.push((format!("{scope}flag{at}"), self.path.clone()));
        format!("extend .google.protobuf.FieldOptions {{ optional bool flag{at} = {}; }}\n", 50_000 + at)
    }

    fn declare(&mut self, full_name: String, value: Option<String>) {
        self.types.push(Type { full_name, file: self.path.clone(), value, is_proto2: self.is_proto2 });
    }

    fn enumeration(&mut self, scope: &str) -> String {
        let name = self.name(scope, TYPES);
        let has_alias = self.one_in(10);
        let (mut body, mut value) =
            (String::from(if has_alias { "option allow_alias = true;\n" } else { "" }), String::new());
        for number in (0..self.rng.u8(1..=3)).chain(has_alias.then_some(0)) {
            let word = self.name(&format!("{scope}{name}."), VALUES);
            let has_prefix = word.starts_with(char::is_numeric) || self.one_in(2);
            value = self.free(scope, if has_prefix { format!("{}_{word}", name.to_uppercase()) } else { word });
            let options = if self.one_in(8) { " [deprecated = true]" } else { "" };
            body += &format!("{}{value} = {number}{options};\n", self.comment());
        }
        self.declare(format!("{scope}{name}"), Some(value));
        format!("enum {name} {{\n{body}}}\n")
    }

    fn message(&mut self, outer: &str, depth: usize) -> String {
        let name = self.name(outer, TYPES);
        self.declare(format!("{outer}{name}"), None);
        let (scope, mut number) = (format!("{outer}{name}."), 0);
        let mut body = self.several(1, |writer| writer.enumeration(&scope));
        body += &self.several(usize::from(depth < 2), |writer| writer.message(&scope, depth + 1));
        body += &self.several(4, |writer| writer.field(&scope, &mut number, false));
        if self.one_in(3) {
            let first = self.field(&scope, &mut number, true);
            let others = self.several(2, |writer| writer.field(&scope, &mut number, true));
            body += &format!("oneof {} {{\n{first}{others}}}\n", self.name(&scope, FIELDS));
        }
        if self.is_proto2 && self.one_in(4) {
            let (label, field) =
                (self.pick("optional repeated"), self.field(&format!("{scope}Part."), &mut number, false));
            body += &format!("{label} group Part = 100 {{\n{field}}}\n");
        }
        format!("message {name} {{\n{body}}}\n")
    }

    fn field(&mut self, scope: &str, number: &mut u32, in_oneof: bool) -> String {
        *number += 1;
        let (kind, default) = self.field_type();
        let label = if in_oneof { "plain" } else { self.pick("plain plain optional required repeated map") };
        let typed = match label {
            "map" => format!("map<{}, {kind}>", self.pick(MAP_KEYS)),
            "plain" | "required" if !self.is_proto2 || in_oneof => kind,
            "plain" => format!("optional {kind}"),
            _ => format!("{label} {kind}"),
        };
        let may_have_default = self.is_proto2 && !matches!(label, "map" | "repeated");
        let mut options = Vec::from_iter(default.filter(|_| may_have_default).map(|it| format!("default = {it}")));
        options.extend(self.one_in(8).then(|| "debug_redact = true".to_owned()));
        options.extend(self.one_in(8).then(|| "deprecated = true".to_owned()));
        if let Some((option, file)) = self.rng.choice(&self.options).cloned().filter(|_| self.one_in(3)) {
            self.imports.insert(file);
            options.push(format!("({option}) = true"));
        }
        let options = if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) };
        let after = if self.one_in(12) { " // Secret:     hidden." } else { "" };
        format!("{typed} {} = {number}{options};{after}\n", self.name(scope, FIELDS))
    }

    /// Returns the type of a field, and sometimes a default for it.
    fn field_type(&mut self) -> (String, Option<String>) {
        let (kind, default) = if self.one_in(2) {
            let scalar = self.pick(SCALARS);
            let default = match scalar {
                "string" | "bytes" => self.pick(r#""" "a\"b\\" "//\n\001""#),
                "bool" => "true",
                "float" | "double" => self.pick("-inf nan 1e40 -0.5 3"),
                "int32" | "sint64" => self.pick("-2147483648 0x10"),
                _ => "4294967295",
            };
            (scalar.to_owned(), Some(default.to_owned()))
        } else {
            self.declared_type(true)
        };
        (kind, default.filter(|_| self.one_in(2)))
    }

    /// Returns a message or an enum, with a value of the enum, and imports its file.
    fn declared_type(&mut self, may_be_enum: bool) -> (String, Option<String>) {
        // proto3 cannot use the enums of proto2.
        let is_usable = |it: &&Type| it.value.is_none() || may_be_enum && (self.is_proto2 || !it.is_proto2);
        let usable: Vec<_> = self.types.iter().filter(is_usable).cloned().collect();
        let Some(chosen) = self.rng.choice(usable).filter(|_| !self.one_in(5)) else {
            let (file, name) = self.rarely_last(&WELL_KNOWN);
            self.imports.insert(format!("google/protobuf/{file}.proto"));
            return (format!(".google.protobuf.{name}"), None);
        };
        self.imports.insert(chosen.file);
        (format!("{}{}", if self.one_in(5) { "" } else { "." }, chosen.full_name), chosen.value)
    }

    fn service(&mut self, outer: &str) -> String {
        let name = self.name(outer, SERVICES);
        let methods = self.several(3, |writer| {
            let [request, reply] = [(); 2].map(|()| {
                let stream = if writer.one_in(3) { "stream " } else { "" };
                format!("{stream}{}", writer.declared_type(false).0)
            });
            format!("rpc {}({request}) returns ({reply}) {READ}\n", writer.name(&format!("{outer}{name}."), METHODS))
        });
        format!("service {name} {{\n{methods}}}\n")
    }
}
