//! The top-level modules of `proconsul-router` import in one direction, so that each can be read without those that use it.
//!
//! A path counts however it is spelled: `crate::directory::Pick`, or `crate::Pick` by a re-export of `lib.rs`. Comments and tests do not count.
use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::{Checkout, Complaints, files};

const SOURCES: &str = "crates/router/src/";

/// Modules without behaviour of their own, which every module may import. They import nothing.
const VOCABULARY: [&str; 7] = ["backoff", "budget", "error_chain", "no_route", "peer", "routes", "status"];

/// Each further module with the modules that it may import. A row names only earlier rows, so there is no cycle.
const IMPORTS: [(&str, &[&str]); 15] = [
    // The record of a call, which every later step borrows.
    ("request", &[]),
    // Where an attempt goes. These two know neither attempts nor transports.
    ("picker", &[]),
    ("directory", &["picker"]),
    // The transports make one attempt, and decide nothing.
    ("cause", &[]),
    ("liveness", &[]),
    ("dialler", &[]),
    ("pool", &["request", "cause", "liveness", "dialler"]),
    ("http2", &["cause", "liveness", "dialler", "pool"]),
    // Whether there is another attempt. These two know neither lists nor transports.
    ("policy", &["request", "cause"]),
    ("attempts", &["request", "cause", "liveness", "policy"]),
    // What joins them.
    (
        "router",
        &["request", "picker", "directory", "cause", "liveness", "dialler", "pool", "http2", "policy", "attempts"],
    ),
    ("client", &["request", "picker", "directory", "cause", "dialler", "pool", "policy", "attempts", "router"]),
    (
        "grpc",
        &[
            "request",
            "picker",
            "directory",
            "cause",
            "liveness",
            "dialler",
            "pool",
            "http2",
            "policy",
            "attempts",
            "router",
        ],
    ),
    ("plain_http", &["request", "cause", "liveness", "pool", "http2", "attempts", "router"]),
    (
        "internal",
        &[
            "request",
            "picker",
            "directory",
            "cause",
            "liveness",
            "pool",
            "http2",
            "policy",
            "attempts",
            "router",
            "grpc",
            "plain_http",
        ],
    ),
];

/// Ways to ask who is calling. Only `policy` may: it gives the other modules a call's plan, whose properties say what they do.
const QUESTIONS_FOR_THE_CALLER: [&str; 9] = [
    "protocol()",
    "is_service_call(",
    "has_one_server(",
    "is_consuls(",
    ".caller.",
    "CallerKind::",
    "== Policy::",
    "!= Policy::",
    "Policy::SERVICE",
];

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let root = files::text(&format!("{SOURCES}lib.rs"))?.context("the router has no lib.rs")?;
    let root = code_of(&root);
    let homes = homes_of_reexports(&root);
    let mut complaints = Complaints::new();
    for file in &checkout.files {
        let module = file.strip_prefix(SOURCES).and_then(|file| file.strip_suffix(".rs"));
        if let Some(module) = module.filter(|module| *module != "lib" && !module.ends_with("/tests")) {
            let faults = faults(module, &files::text(file)?.unwrap_or_default(), &homes);
            complaints.extend(faults.into_iter().map(|fault| format!("{file} {fault}")));
        }
    }
    Ok(complaints)
}

/// Judges the file of a module such as `directory/choose`.
fn faults(module: &str, text: &str, homes: &BTreeMap<&str, &str>) -> Vec<String> {
    let own = module.split('/').next().unwrap_or(module);
    let allowed = match IMPORTS.iter().find(|(name, _)| *name == own) {
        Some((_, allowed)) => [allowed, &VOCABULARY[..]].concat(),
        // `NoRoute` and its like may not even import each other, so no cycle can hide among them.
        None if VOCABULARY.contains(&own) => Vec::new(),
        None => return vec![format!("is in a new module: give `{own}` a row in xtask/src/tidy/router_modules.rs")],
    };
    let code = code_of(text);
    // So many `super`s lead to the crate's root too.
    let by_super = "super::".repeat(module.split('/').count());
    let roots = ["crate::", &by_super].into_iter().flat_map(|root| code.split(root).skip(1));
    let mut faults: Vec<_> = roots
        .flat_map(first_segments)
        .map(|name| (name, homes.get(name).copied().unwrap_or(name)))
        .filter(|(_, home)| *home != own && !allowed.contains(home))
        .map(|(name, home)| {
            format!("imports `{name}` of `{home}`, which `{own}` must not know: move the code, or pass the value in")
        })
        .collect();
    faults.dedup();
    let asked = QUESTIONS_FOR_THE_CALLER.iter().filter(|question| own != "policy" && code.contains(**question));
    faults.extend(
        asked.map(|it| format!("asks who is calling, by `{it}`: add a property to `CallPlan` or `Upkeep` instead")),
    );
    faults
}

/// Returns a file without its comments and its tests.
fn code_of(text: &str) -> String {
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    lines.filter_map(|line| line.split("//").next()).collect::<Vec<_>>().join("\n")
}

fn is_of_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns the module of each name that `lib.rs` re-exports.
fn homes_of_reexports(root: &str) -> BTreeMap<&str, &str> {
    let mut homes = BTreeMap::new();
    for statement in root.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        let Some((home, items)) = statement.split_once("::") else { continue };
        // The items of another crate are no import of a module.
        let home = if home.starts_with("proconsul_") { VOCABULARY[0] } else { home };
        let last_segments = items.split([',', '}']).filter_map(|path| path.trim().rsplit(|it| !is_of_name(it)).next());
        homes.extend(last_segments.filter(|name| !name.is_empty()).map(|name| (name, home)));
    }
    homes
}

/// Returns the first segment of each path at the start of `text`, which is one path or a group in braces.
fn first_segments(text: &str) -> Vec<&str> {
    let name_at = |at: usize| text[at..].trim_start().split(|it| !is_of_name(it)).next().filter(|it| !it.is_empty());
    if !text.starts_with('{') {
        return name_at(0).into_iter().collect();
    }
    let mut names = Vec::new();
    let mut depth = 0;
    for (at, character) in text.char_indices() {
        depth += i32::from(character == '{') - i32::from(character == '}');
        match (depth, character) {
            (0, _) => break,
            (1, '{' | ',') => names.extend(name_at(at + 1)),
            _ => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_names_only_earlier_rows() {
        for (at, (module, allowed)) in IMPORTS.iter().enumerate() {
            let is_earlier = |name: &&str| IMPORTS[..at].iter().any(|(earlier, _)| earlier == name);
            assert!(allowed.iter().all(is_earlier), "{module}");
        }
    }

    #[test]
    fn only_the_policy_asks_who_is_calling() {
        for text in ["if policy.protocol() == Service {", "rules.is_service_call()", "*policy == Policy::CONSUL"] {
            let count = |module| faults(module, text, &BTreeMap::new()).len();
            assert_eq!([count("router/call"), count("policy/plan")], [1, 0], "{text}");
        }
    }

    #[test]
    fn an_import_against_the_direction_is_found_however_it_is_spelled() {
        let homes = homes_of_reexports(
            "pub use picker::Order;\npub use router::{\n    Router,\n    consul::{cut_off::has_leader},\n};",
        );
        let count = |module, text| faults(module, text, &homes).len();
        assert_eq!(
            count("directory/view", "use crate::{Order, picker::{Load, Turn}, peer::Peer};\nuse super::Listed;"),
            0
        );
        assert_eq!(count("directory/view", "/// See [`crate::Router`].\nmod tests {\n    use crate::Router;"), 0);
        for text in [
            "use crate::{\n    picker::{Load, Turn},\n    Router,\n};",
            "let leads = crate::has_leader(reply);",
            "use crate::attempts::Driver;",
            "use super::super::pool::Pool;",
        ] {
            assert_eq!(count("directory/view", text), 1, "{text}");
        }
        assert_eq!(count("picker", "use super::directory::Pick;"), 1);
        assert_eq!(count("newcomer", ""), 1);
    }
}
