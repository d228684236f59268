//! A test is ignored only if it needs something that a developer's machine may lack, and that CI has.
use anyhow::Result;

use super::{Checkout, Complaints, files};
use crate::interop::GO_TEST_SUFFIX;

/// What CI's step `tests` provides, by its `TEST_TOOLS`. `time` is for the slow scenarios of several processes.
const PROVIDED: &str = "Chromium, curl, dig, Envoy, ip, jq, moto, namespaces, nft, openssl, Python's msgpack, root, script, time, tini, tinyproxy, Vault";

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let mut complaints = Complaints::new();
    for file in checkout.files.iter().filter(|file| file.ends_with(".rs")) {
        let text = files::text(file)?.unwrap_or_default();
        complaints.extend(faults(&text).iter().map(|fault| format!("{file}: {fault}")));
    }
    Ok(complaints)
}

fn faults(text: &str) -> Vec<String> {
    let attributes = text.match_indices("#[").filter_map(|(at, _)| text[at + 2..].split_once(']'));
    let ignoring = attributes.filter(|(attribute, _)| is_ignore(attribute));
    let mut faults = Vec::from_iter(ignoring.filter_map(|(attribute, rest)| fault(attribute, rest)));
    let comments = text.lines().map(str::trim_start).filter(|line| line.starts_with("//"));
    if comments.filter_map(|line| line.split_once("```")).any(|(_, language)| language.contains("ignore")) {
        faults.push("CI runs ignored examples too: make this one compile, with `no_run` if need be".to_owned());
    }
    faults
}

/// True for the attribute `ignore`, also behind a condition.
fn is_ignore(attribute: &str) -> bool {
    let mut names = attribute.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|name| !name.is_empty());
    match names.next() {
        Some("ignore") => true,
        Some("cfg_attr") => names.any(|name| name == "ignore"),
        _ => false,
    }
}

/// Checks one attribute, given the text that follows it.
fn fault(attribute: &str, rest: &str) -> Option<String> {
    let name = rest.split_once("fn ").and_then(|(_, rest)| rest.split('(').next()).unwrap_or_default();
    let needs = attribute.strip_prefix("ignore = \"needs ").and_then(|it| it.strip_suffix('"')).unwrap_or_default();
    if (needs == "Go") != name.ends_with(GO_TEST_SUFFIX) {
        return Some(format!("{name}: the reason \"needs Go\" and the suffix {GO_TEST_SUFFIX} go together"));
    }
    let is_run =
        needs == "Go" || needs.replace(" and ", ", ").split(", ").all(|need| PROVIDED.split(", ").any(|it| it == need));
    (!is_run).then(|| format!("{name} may be ignored only with a reason \"needs A, B\", of: {PROVIDED}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_that_ci_runs_may_be_ignored() {
        // The attributes lack their `#`, so that this file passes its own check.
        for (attribute, name, is_allowed) in [
            ("[ignore]", "f", false),
            ("[\n    ignore\n]", "f", false),
            ("[ignore = \"slow\"]", "f", false),
            ("[ignore = \"needs Envoy, luck\"]", "f", false),
            ("[cfg_attr(any(miri, windows), ignore)]", "f", false),
            ("[ignore = \"needs Go\"]", "f", false),
            ("[ignore = \"needs Envoy\"]", "f_with_go_peers", false),
            ("[ignore = \"needs Go\"]", "f_with_go_peers", true),
            ("[ignore = \"needs Envoy, root and ip\"]", "f", true),
            ("[serde(ignore)]", "f", true),
            ("[cfg_attr(miri, allow(unused))]", "ignore", true),
        ] {
            let found = faults(&format!("#{attribute}\n#[test]\nfn {name}() {{}}\n"));
            assert_eq!(found.is_empty(), is_allowed, "{attribute} {name}");
        }
        assert_eq!(faults("/// ```rust,ignore\n/// ```").len(), 1);
    }
}
