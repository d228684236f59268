//! `cargo xtask shapes`: records the public structs and enums of a released version, for `tests/tests/shapes` to hold.
use std::{
    collections::{HashSet, VecDeque},
    fs,
};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::{
    releases::Release,
    rustdoc::{unpack, write_json},
    signatures::Record,
};

/// Help text of `cargo xtask shapes`.
const USAGE: &str = "\
cargo xtask shapes VERSION [FOLDER]

Writes tests/released/VERSION/types.in: the fields, variants and auto traits of the public structs and enums of that release.
Writes names.in beside it: the constants and functions that signatures.txt lacks, because macros define them.
Both files leave out the lines that an earlier release has.
It runs rustdoc on the release's sources, unless FOLDER holds rustdoc's JSON files already.";

/// The auto traits that a stable compiler lets a program name.
const AUTO_TRAITS: [&str; 5] = ["Send", "Sync", "Unpin", "UnwindSafe", "RefUnwindSafe"];

/// Structs that gained fields after a release, which `docs/compatibility.md` lists. The next release holds their whole shape.
const GAINED_FIELDS: &[(&str, &str)] = &[
    ("0.1.0", "proconsul_client::Options"),
    ("0.1.0", "proconsul_server::Config"),
    ("0.1.0", "proconsul_services::Context"),
];

/// Libraries whose functions follow from `.proto` files.
const GENERATED: [&str; 3] = ["proconsul_envoy::", "proconsul_proto::", "proconsul_proto_public::"];

/// Arguments for type parameters with these bounds. Any other parameter gets its default, or `()`.
const STAND_INS: &[(&str, &str)] = &[
    ("Body", "String"),
    ("Method", "proconsul_structs::methods::kvs::Get"),
    ("Topic", "proconsul_client::views::ServiceNames"),
    ("Fold", "<proconsul_client::views::ServiceNames as proconsul_client::views::Topic>::Fold"),
];

/// Runs the command with the arguments that follow `cargo xtask shapes`.
///
/// # Errors
/// The commit is not in this checkout, rustdoc fails, or its JSON has an unknown format.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let (version, folder) = match args {
        [help] if help == "-h" || help == "--help" => {
            println!("{USAGE}");
            return Ok(());
        }
        [version] => {
            let sources = unpack(Release::named(version)?.commit, scratch.path())?;
            (version, write_json(&sources, "", &scratch.path().join("target"))?)
        }
        [version, folder] => (version, folder.into()),
        _ => bail!("name a released version\n\n{USAGE}"),
    };
    let release = Release::named(version)?;
    let signatures = Record::read(release).context("run `cargo xtask signatures --record VERSION` first")?;
    let mut names = Vec::new();
    let mut lines = Vec::new();
    let mut libraries = Vec::<Value>::new();
    for entry in fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))? {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "json") {
            libraries.push(serde_json::from_slice(&fs::read(&file)?)?);
        }
    }
    let is_supported =
        |json: &Value| signatures.has_library(item(json, &json["root"])["name"].as_str().unwrap_or_default());
    let re_exported: HashSet<_> = libraries.iter().filter(|json| is_supported(json)).flat_map(re_exports).collect();
    for json in &libraries {
        for (path, item) in public_items(json) {
            if is_supported(json) || re_exported.contains(definition(json, &item["id"])) {
                names.extend(unrecorded_names(json, &path, item, &signatures));
                if is_value(item) {
                    continue;
                }
                // Envoy's messages grow with Envoy's API.
                let gained_fields = GAINED_FIELDS.contains(&(version, &path)) || path.starts_with("proconsul_envoy::");
                lines.push(describe(json, &path, item, gained_fields).with_context(|| format!("reading {path}"))?);
            }
        }
    }
    if lines.is_empty() {
        bail!("{} has no public type in a format of rustdoc that this command knows", folder.display());
    }
    println!("{version} has {} public structs and enums", lines.len());
    let types = release.new_lines("types.in", lines)?;
    let names = release.new_lines("names.in", names.into_iter().map(|name| name + ";").collect())?;
    let header = format!("// Written by `cargo xtask shapes {version}`. Do not edit: change the type back instead.");
    fs::write(release.folder().join("types.in"), format!("{header}\nreleased! {{\n{types}}}\n"))?;
    fs::write(release.folder().join("names.in"), format!("{header}\nnames! {{\n{names}}}\n"))?;
    Ok(())
}

fn item<'j>(json: &'j Value, id: &Value) -> &'j Value {
    &json["index"][id.to_string()]
}

/// Returns the path at which an item is defined. Unlike its ID, the path is the same in the file of every library.
fn definition<'j>(json: &'j Value, id: &Value) -> &'j Value {
    &json["paths"][id.to_string()]["path"]
}

/// Returns the definitions of the items that a library names in a documented `pub use`.
fn re_exports(json: &Value) -> impl Iterator<Item = &Value> {
    let items = json["index"].as_object().into_iter().flat_map(|index| index.values());
    items.map(|item| definition(json, &item["inner"]["use"]["id"])).filter(|path| !path.is_null())
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_value(item: &Value) -> bool {
    ["constant", "static", "function", "assoc_const"].iter().any(|kind| item["inner"][kind].is_object())
}

/// Returns the paths of the value, or of the type's own constants and functions, that have no recorded signature. Generic items
/// cannot be named without arguments, and are left out.
fn unrecorded_names(json: &Value, path: &str, public: &Value, signatures: &Record) -> Vec<String> {
    let is_plain = |body: &Value| elements(&body["generics"]["params"]).all(|it| it["kind"]["lifetime"].is_object());
    let can_be_named = |value: &Value| is_value(value) && is_plain(&value["inner"]["function"]);
    if GENERATED.iter().any(|library| path.starts_with(library)) {
        return Vec::new();
    }
    if can_be_named(public) && !signatures.has_path(path) {
        return vec![path.to_owned()];
    }
    let bodies = ["struct", "enum"].into_iter().map(|kind| &public["inner"][kind]).filter(|body| is_plain(body));
    let blocks = bodies.flat_map(|body| elements(&body["impls"])).map(|id| &item(json, id)["inner"]["impl"]);
    let members = blocks.filter(|block| block["trait"].is_null()).flat_map(|block| elements(&block["items"]));
    let names = members.map(|id| item(json, id)).filter(|it| can_be_named(it)).filter_map(|it| identifier(it).ok());
    names.filter(|name| !signatures.has_member(path, name)).map(|name| format!("{path}::{name}")).collect()
}

/// Returns each struct, enum and value that the crate defines and exports, with its shortest public path. The search is breadth-first.
fn public_items(json: &Value) -> Vec<(String, &Value)> {
    let root = item(json, &json["root"]);
    let mut queue = VecDeque::from([(root["name"].as_str().unwrap_or_default().to_owned(), root)]);
    let (mut seen, mut types) = (HashSet::new(), Vec::new());
    while let Some((path, next)) = queue.pop_front() {
        let inner = &next["inner"];
        if inner["struct"].is_object() || inner["enum"].is_object() || is_value(next) {
            if next["crate_id"] == 0 && seen.insert(next["id"].to_string()) {
                types.push((path, next));
            }
            continue;
        }
        // A glob may lead back to a module above it, so each module is read once.
        if !inner["module"].is_object() || !seen.insert(next["id"].to_string()) {
            continue;
        }
        for child in elements(&inner["module"]["items"]).map(|id| item(json, id)) {
            let import = &child["inner"]["use"];
            let (name, target) = match import["name"].as_str() {
                Some(name) => (name, item(json, &import["id"])),
                None => (child["name"].as_str().unwrap_or_default(), child),
            };
            if import["is_glob"] != true {
                queue.push_back((format!("{path}::{}", escaped(name)), target));
            } else if target["inner"]["module"].is_object() {
                queue.push_front((path.clone(), target));
            }
        }
    }
    types
}

/// Returns the line of one type, in the grammar of the macro `released!`.
fn describe(json: &Value, path: &str, ty: &Value, gained_fields: bool) -> Result<String> {
    let is_struct = ty["inner"]["struct"].is_object();
    let body = &ty["inner"][if is_struct { "struct" } else { "enum" }];
    let impls = elements(&body["impls"]).map(|id| &item(json, id)["inner"]["impl"]);
    let positive: Vec<_> = impls.filter(|block| block["is_negative"] == false).collect();
    let has = |name: &&str| positive.iter().any(|block| block["trait"]["path"] == *name);
    let traits = AUTO_TRAITS.into_iter().filter(has).collect::<Vec<_>>().join(" ");
    let is_open = gained_fields || is_non_exhaustive(ty);
    let shape = if is_struct {
        let kind = &body["kind"];
        format!("struct {}", fields(json, &kind["plain"], &kind["tuple"], is_open)?)
    } else {
        let mut variants = Vec::new();
        for variant in elements(&body["variants"]).map(|id| item(json, id)) {
            let kind = &variant["inner"]["variant"]["kind"];
            let fields = fields(json, &kind["struct"], &kind["tuple"], is_non_exhaustive(variant))?;
            variants.push(format!("{} {fields}", identifier(variant)?));
        }
        format!("enum {}", braces(variants, is_open || body["has_stripped_variants"] == true))
    };
    Ok(format!("{path}{}: [{traits}] {shape};", arguments(&body["generics"])))
}

fn is_non_exhaustive(item: &Value) -> bool {
    elements(&item["attrs"]).any(|attribute| attribute == "non_exhaustive")
}

/// Returns the public fields of a struct or variant, by name or by position. Rustdoc has `null` for a private field of a tuple.
fn fields(json: &Value, named: &Value, tuple: &Value, is_open: bool) -> Result<String> {
    let ids = || elements(&named["fields"]).chain(elements(tuple));
    let names = ids().filter(|id| !id.is_null()).map(|id| identifier(item(json, id))).collect::<Result<_>>()?;
    Ok(braces(names, is_open || named["has_stripped_fields"] == true || ids().any(Value::is_null)))
}

/// Returns `{ a b }`, or `{ .. a b }` if members may be added.
fn braces(members: Vec<String>, is_open: bool) -> String {
    let members: Vec<_> = is_open.then(|| "..".to_owned()).into_iter().chain(members).collect();
    if members.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", members.join(" ")) }
}

fn identifier(item: &Value) -> Result<String> {
    item["name"].as_str().map(escaped).context("a member has no name")
}

/// Returns a name as source code spells it: `r#type` for a keyword.
fn escaped(name: &str) -> String {
    let is_plain = name.parse::<usize>().is_ok() || syn::parse_str::<syn::Ident>(name).is_ok();
    if is_plain { name.to_owned() } else { format!("r#{name}") }
}

/// Returns generic arguments with which a program can name the type.
fn arguments(generics: &Value) -> String {
    let argument = |parameter: &Value| {
        let ty = &parameter["kind"]["type"];
        let is_bound = |name: &str| elements(&ty["bounds"]).any(|bound| bound["trait_bound"]["trait"]["path"] == name);
        let stand_in = STAND_INS.iter().find(|(bound, _)| is_bound(bound)).map_or("()", |(_, stand_in)| stand_in);
        if ty.is_null() { Some("'static") } else { ty["default"].is_null().then_some(stand_in) }
    };
    let arguments: Vec<_> = elements(&generics["params"]).filter_map(argument).collect();
    if arguments.is_empty() { String::new() } else { format!("<{}>", arguments.join(", ")) }
}
