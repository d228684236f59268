//! The text of a record, which holds only what differs from the release before.
//!
//! ```text
//! proconsul_rpc::Client      a path with changes
//!   fn close(&self)          a new fact
//! - fn shut(&self)           a fact that this release no longer states
//! !proconsul_admin::Token    a path that this release no longer lists
//! ```
//!
//! What a release drops is still checked, as a part of the earlier release.
use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use super::facts::{Api, Fact};

/// Returns the text with which [`apply`] turns `old` into `new`.
pub(super) fn write(old: &Api, new: &Api) -> String {
    let mut text: String =
        old.keys().filter(|path| !new.contains_key(*path)).map(|path| format!("!{path}\n")).collect();
    let none = BTreeSet::new();
    for (path, facts) in new {
        let before = old.get(path).unwrap_or(&none);
        if before != facts {
            text += &format!("{path}\n");
            text.extend(before.difference(facts).map(|fact| format!("- {fact}\n")));
            text.extend(facts.difference(before).map(|fact| format!("  {fact}\n")));
        }
    }
    text
}

/// Applies a record's text to the release before it.
///
/// # Errors
/// The text drops what that release does not have, or has a fact without a path.
pub(super) fn apply(mut api: Api, text: &str) -> Result<Api> {
    let mut path = None;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let mut fits = true;
        if let Some(dropped) = line.strip_prefix('!') {
            fits = api.remove(dropped).is_some();
        } else if let Some((mark @ ("  " | "- "), fact)) = line.split_at_checked(2) {
            let facts = api.entry(path.clone().context("the record does not begin with a path")?).or_default();
            match mark {
                "- " => fits = facts.remove(&Fact::parse(fact)),
                _ => _ = facts.insert(Fact::parse(fact)),
            }
        } else {
            path = Some(line.to_owned());
        }
        ensure!(fits, "`{line}` drops what the release before does not have: restore the records from git");
    }
    Ok(api)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_only_the_changes_and_restores_the_whole_release() {
        let old = apply(Api::new(), "a::Gone\n  type\na::Kept\n  type\na::f\n  const\n  fn(u8)\n").unwrap();
        let new = apply(Api::new(), "a::Kept\n  type\na::New\n  type\na::f\n  const\n  fn(u16)\n").unwrap();
        let text = write(&old, &new);
        assert_eq!(text, "!a::Gone\na::New\n  type\na::f\n- fn(u8)\n  fn(u16)\n");
        assert!(apply(old, &text).unwrap() == new);
        assert!(apply(new, &text).is_err(), "a difference from another release was accepted");
    }
}
