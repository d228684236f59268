//! Deprecated items stand in their crate's module `legacy`, and the product does not use them.
//!
//! The compiler warns of each use, and CI denies warnings. So it is enough to check that only re-exports and tests allow that lint.
use anyhow::Result;

use super::{Checkout, Complaints, files};

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let mut complaints = Complaints::new();
    for file in checkout.files.iter().filter(|file| is_product(file)) {
        complaints.extend(complain(file, &files::text(file)?.unwrap_or_default()));
    }
    Ok(complaints)
}

/// True for a source file of a library, outside its module `legacy`, its tests and its generated code.
fn is_product(file: &str) -> bool {
    let Some((package, module)) = file.strip_suffix(".rs").and_then(|file| file.split_once("/src/")) else {
        return false;
    };
    (package.starts_with("crates/") || package.starts_with("proto"))
        && !matches!(module.split('/').next(), Some("legacy" | "generated"))
        && !module.split('/').any(|name| name == "tests")
}

fn complain(file: &str, text: &str) -> Complaints {
    let mut complaints = Complaints::new();
    // The attributes of the next item, which may take several lines each.
    let mut attributes = String::new();
    for (index, line) in text.lines().map(str::trim).enumerate().take_while(|(_, line)| *line != "mod tests {") {
        let code = line.split(" //").next().unwrap_or_default();
        if code.starts_with("#[") || code.starts_with("#![") || !(attributes.is_empty() || attributes.ends_with(']')) {
            attributes += code;
        } else if !attributes.is_empty() && !code.starts_with("//") {
            complaints.extend(fault(&attributes, code).map(|fault| format!("{file}:{} {fault}", index + 1)));
            attributes.clear();
        }
    }
    complaints
}

/// Judges the attributes of the item whose first line is `head`.
fn fault(attributes: &str, head: &str) -> Option<&'static str> {
    if attributes.contains("#[deprecated") {
        // Fields, variants and the methods of a trait cannot move.
        let word_after_pub = head.strip_prefix("pub ").and_then(|rest| rest.split(' ').next());
        let can_move = word_after_pub.is_some_and(|word| !word.ends_with(':'));
        return can_move.then_some("is deprecated: move it to the crate's src/legacy.rs, and re-export it");
    }
    let allows_use = attributes.split(['(', ',', ')']).any(|lint| lint.trim() == "deprecated");
    let is_re_export = head.starts_with("pub use ") && !attributes.contains("#![");
    (allows_use && !is_re_export).then_some("allows deprecated items: use their successors")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deprecated_items_and_their_uses_are_found() {
        for (source, faults) in [
            ("#[deprecated]\n/// Old.\n#[derive(Debug)]\npub struct S;", 1),
            ("impl S {\n    #[deprecated(\n        note = \"x\"\n    )]\n    pub fn f() {}\n}", 1),
            ("#[expect(unused, deprecated)] // why\nlet a = old();", 1),
            ("#![allow(deprecated)]\npub use legacy::S;", 1),
            ("#[allow(deprecated, reason = \"x\")]\npub use legacy::S;\npub fn f() {}", 0),
            ("#[deprecated]\npub field: u8,\n#[deprecated]\nVariant,", 0),
            ("#[cfg(test)]\nmod tests {\n    #[allow(deprecated)]\n    fn f() {}\n}", 0),
        ] {
            assert_eq!(complain("a.rs", source).len(), faults, "{source}");
        }
    }

    #[test]
    fn a_crate_has_one_legacy_module() {
        assert!(is_product("crates/a/src/pool/legacy.rs"));
        assert!(!is_product("crates/a/src/legacy.rs") && !is_product("crates/a/src/legacy/pool.rs"));
    }
}
