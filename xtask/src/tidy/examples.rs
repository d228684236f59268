//! Each builder method of `proconsul-rpc` has an example, and the manual's Rust is compiled.
use std::{collections::HashSet, fs};

use anyhow::{Context, Result};
use quote::ToTokens;
use syn::{ImplItem, Item, Visibility};

use super::{Checkout, Complaints, files};
use crate::interop::servers::workspace_root;

/// The sources of `proconsul-rpc`, and of the settings that it re-exports.
const BUILDER_SOURCES: [&str; 2] = ["crates/rpc/src/", "crates/grpc-server/src/settings.rs"];

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    let root = workspace_root();
    // A crate includes a guide through a symbolic link, which `cargo package` follows.
    let links = checkout.files.iter().map(|file| root.join(file)).filter(|path| path.is_symlink());
    let guides = links.map(fs::canonicalize).collect::<Result<HashSet<_>, _>>()?;
    let mut complaints = Complaints::new();
    for file in &checkout.files {
        let text = || files::text(file).map(Option::unwrap_or_default);
        if file.ends_with(".md") {
            let may_have_rust = !file.starts_with("docs/")
                || file == crate::tutorial::PAGE
                || guides.contains(&root.join(file).canonicalize()?);
            complaints.extend(uncompiled_block(&text()?, may_have_rust).map(|fault| format!("{file} {fault}")));
        } else if file.ends_with(".rs") && BUILDER_SOURCES.iter().any(|source| file.starts_with(source)) {
            let methods = methods_without_example(&text()?).with_context(|| format!("reading {file}"))?;
            complaints.extend(methods.iter().map(|method| format!("{file}: give `{method}` an example")));
        }
    }
    Ok(complaints)
}

fn uncompiled_block(page: &str, may_have_rust: bool) -> Option<&'static str> {
    page.lines().filter_map(|line| line.trim_start().strip_prefix("```")).find_map(|language| {
        if language.split([',', ' ']).any(|word| word == "ignore") {
            return Some("has an ignored block: make it compile, with `no_run` if it needs a cluster");
        }
        (language.starts_with("rust") && !may_have_rust)
            .then_some("has Rust that no test compiles: make the page a crate's guide")
    })
}

/// Finds the builder methods that have no example. A builder method takes `self`, and returns `Self` or belongs to a `…Builder`.
fn methods_without_example(source: &str) -> Result<Vec<String>> {
    let text = |tokens: &dyn ToTokens| tokens.to_token_stream().to_string();
    let mut names = Vec::new();
    for item in syn::parse_file(source)?.items {
        let Item::Impl(block) = item else { continue };
        let owner = text(&block.self_ty);
        for member in &block.items {
            let ImplItem::Fn(method) = member else { continue };
            let builds = matches!(method.vis, Visibility::Public(_))
                && method.sig.receiver().is_some_and(|receiver| receiver.reference.is_none())
                && (owner.ends_with("Builder") || text(&method.sig.output) == "-> Self");
            let attributes: String = method.attrs.iter().map(|attribute| text(attribute)).collect();
            let has_example = attributes.contains("```") && !attributes.contains("```ignore");
            if builds && !has_example && !attributes.contains("doc (hidden)") {
                names.push(format!("{owner}::{}", method.sig.ident));
            }
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_no_test_compiles_is_found() {
        assert!(uncompiled_block("```rust,ignore\n```", true).is_some());
        assert!(uncompiled_block("```rust\n```", false).is_some());
        assert_eq!(uncompiled_block("```rust,no_run\n```", true), None);
        assert_eq!(uncompiled_block("```sh\n```", false), None);
    }

    #[test]
    fn a_builder_method_without_an_example_is_found() {
        let source = "
            impl ClientBuilder {
                /// ```
                /// ```
                pub fn shown(self) -> Self {}
                #[doc(hidden)] pub fn hidden(self) -> Self {}
                pub(crate) fn private(self) -> Self {}
                pub async fn build(self) -> Client {}
            }
            impl Options { pub fn key(mut self) -> Self {} pub fn copy(&self) -> Self {} }";
        assert_eq!(methods_without_example(source).unwrap(), ["ClientBuilder::build", "Options::key"]);
    }
}
