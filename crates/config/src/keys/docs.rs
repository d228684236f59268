//! Compares the tables of `docs/configuration.md` and `docs/ignored-keys.md` with the table of keys, and writes them with `UPDATE=1`.
use std::{collections::HashMap, fs, path::PathBuf};

use proconsul_server::Config;

use super::{Effect, Keys, Kind, TOP, all};
use crate::{flags::FLAGS, reload::RELOADED};

fn page(name: &str) -> PathBuf {
    let manifest_dir = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    PathBuf::from(manifest_dir).join("../../docs").join(name)
}

#[test]
fn the_tables_in_the_docs_are_those_of_the_keys() {
    for (file, name, table) in [
        ("configuration.md", "keys in effect", in_effect()),
        ("configuration.md", "keys of definitions", definitions()),
        (
            "run/running.md",
            "reloaded keys",
            RELOADED.iter().map(|key| format!("`{key}`")).collect::<Vec<_>>().join(", ") + ".\n",
        ),
        ("ignored-keys.md", "keys without effect", without_effect()),
        ("ignored-keys.md", "flags without effect", flags_without_effect()),
    ] {
        let text = fs::read_to_string(page(file)).expect("the page is a part of the repository");
        let (begin, end) = (format!("<!-- {name}: generated -->\n"), format!("<!-- /{name} -->"));
        let from = text.find(&begin).unwrap_or_else(|| panic!("docs/{file} has no line {begin}")) + begin.len();
        let to = text.find(&end).unwrap_or_else(|| panic!("docs/{file} has no line {end}"));
        let new = format!("{}\n{table}\n{}", &text[..from], &text[to..]);
        if std::env::var_os("UPDATE").is_some() {
            fs::write(page(file), new).unwrap();
        } else {
            assert!(text == new, "{name} in docs/{file} differ from the table of keys: run this test with UPDATE=1");
        }
    }
}

#[test]
fn the_example_in_the_docs_loads() {
    let text = fs::read_to_string(page("configuration.md")).unwrap();
    let example = text.split("```hcl\n").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    let directory = tempfile::TempDir::new().unwrap();
    let path = directory.path().join("server.hcl");
    fs::write(&path, example).unwrap();
    let loaded = crate::load(&[path], Config::dev()).unwrap_or_else(|error| panic!("{error}"));
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
}

/// The rows of a Markdown table, in which keys with the same description share a row.
#[derive(Default)]
struct Table(Vec<(Vec<String>, String)>);

impl Table {
    fn add(&mut self, key: String, description: String) {
        match self.0.iter_mut().find(|(_, known)| *known == description) {
            Some((keys, _)) => keys.push(key),
            None => self.0.push((vec![key], description)),
        }
    }

    fn below(&self, header: &str) -> String {
        let rows = self.0.iter().map(|(keys, description)| format!("| {} | {description} |\n", keys.join(", ")));
        header.to_owned() + &rows.collect::<Vec<_>>().concat()
    }
}

fn in_effect() -> String {
    let mut table = Table::default();
    for (path, key) in all() {
        if let Effect::Sets(_, meaning) = key.effect {
            let meaning = match key.moved {
                "" => meaning.to_owned(),
                now => format!("{meaning}; use `{now}`"),
            };
            let flags = FLAGS.iter().filter(|flag| flag.key == path && !flag.help.is_empty());
            let names = flags.fold(format!("`{path}`"), |names, flag| format!("{names} (`--{}`)", flag.name));
            let value = if key.default.is_empty() { name(key.kind).to_owned() } else { format!("`{}`", key.default) };
            table.add(names, format!("{value} | {meaning}"));
        }
    }
    table.below("| key (flag) | default, or type | meaning |\n|---|---|---|\n")
}

/// Lists the keys of a service and of a check.
fn definitions() -> String {
    let all = all();
    let row = |block: &str| {
        let below = all.iter().filter_map(|(path, _)| path.strip_prefix(block)?.strip_prefix('.'));
        let names: Vec<String> = below.filter(|name| !name.contains('.')).map(|name| format!("`{name}`")).collect();
        format!("| `{block}` | {} |\n", names.join(", "))
    };
    let blocks =
        ["service", "service.connect", "service.proxy", "service.proxy.upstreams", "service.proxy.expose", "check"];
    "| block | keys |\n|---|---|\n".to_owned() + &blocks.map(row).concat()
}

#[test]
fn every_flag_in_effect_stands_beside_its_key() {
    let table = in_effect();
    for flag in FLAGS.iter().filter(|flag| !flag.help.is_empty()) {
        assert!(table.contains(&format!("(`--{}`)", flag.name)), "{}", flag.name);
    }
}

fn flags_without_effect() -> String {
    let ignored = FLAGS.iter().filter(|flag| flag.help.is_empty()).map(|flag| format!("`--{}`", flag.name));
    ignored.collect::<Vec<_>>().join(", ") + ".\n"
}

fn without_effect() -> String {
    let mut table = Table::default();
    rows(&TOP, "", Effect::None, &mut HashMap::new(), &mut table);
    table.below("| keys (Consul's default) | note |\n|---|---|\n")
}

/// Appends the rows of `keys` and of the keys below them. A table that occurs in several places is written once; the others refer to it.
fn rows(
    keys: &'static Keys,
    path: &str,
    inherited: Effect,
    written: &mut HashMap<*const Keys, String>,
    table: &mut Table,
) {
    written.insert(keys, path.to_owned());
    for key in keys.0 {
        let path = if path.is_empty() { key.name.to_owned() } else { format!("{path}.{}", key.name) };
        let below = key.kind.below();
        let same = below
            .and_then(|below| written.get(&std::ptr::from_ref(below)))
            .map(|first| format!("keys as in `{first}`"));
        let effect = if matches!(key.effect, Effect::None) { inherited } else { key.effect };
        let note = match effect {
            Effect::Sets(..) => continue,
            Effect::None => String::new(),
            Effect::Harmful(missing) => format!("**{missing}**"),
            Effect::Needless(reason) => format!("not needed: {reason}"),
            Effect::Enterprise => "**Consul Enterprise only**".to_owned(),
            Effect::Obsolete => "Consul ignores it too".to_owned(),
            Effect::Refused(why) => format!("an error: {why}"),
        };
        let moved = (!key.moved.is_empty()).then(|| format!("now `{}`", key.moved));
        let aliases = key.aliases.iter().map(|alias| format!("also `{alias}`"));
        let notes = std::iter::once(note).chain(moved).chain(same.clone()).chain(aliases);
        let notes: Vec<String> = notes.filter(|note| !note.is_empty()).collect();
        // A block needs no row, because its keys' rows repeat its effect.
        if below.is_none() || same.is_some() || !key.moved.is_empty() {
            let default = if key.default.is_empty() { String::new() } else { format!(" (`{}`)", key.default) };
            table.add(format!("`{path}`{default}"), notes.join("; "));
        }
        if let Some(below) = below.filter(|_| same.is_none()) {
            rows(below, &path, effect, written, table);
        }
    }
}

fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "bool",
        Kind::Int => "int",
        Kind::Uint => "uint",
        Kind::Float => "number",
        Kind::Text => "text",
        Kind::Duration => "duration",
        Kind::Texts => "list of text",
        Kind::TextMap => "map of text",
        Kind::Free => "any",
        Kind::Table(_) => "block",
        Kind::Tables(_) => "blocks",
        Kind::Named(_) => "labelled blocks",
    }
}

#[test]
fn every_moved_key_leads_to_a_key() {
    for (path, key) in all().iter().filter(|(_, key)| !key.moved.is_empty()) {
        assert!(all().iter().any(|(other, to)| other == key.moved && to.moved.is_empty()), "{path}");
    }
}

#[test]
fn names_are_lower_case_and_stand_once_in_their_table() {
    let all = all();
    let mut paths: Vec<&String> = all.iter().map(|(path, _)| path).collect();
    paths.sort();
    assert!(paths.windows(2).all(|pair| pair[0] != pair[1]));
    assert!(all.iter().all(|(_, key)| key.name == key.name.to_ascii_lowercase()));
    assert!(all.len() > 500, "{}", all.len());
}
