//! Reads the modules of the libraries. Files that `include!` names are generated, and are not read.
use std::{fs, path::Path};

use anyhow::{Context, Result};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use syn::Item;

use super::index::{Index, has_attribute};
use crate::{metadata::says_internal, rustdoc::NEVER_RELEASED};

/// Reads every library of the workspace at `root` that a program may depend on.
pub(super) fn read_workspace(root: &Path) -> Result<Index> {
    let mut folders = vec![root.join("proto"), root.join("proto-public")];
    for entry in fs::read_dir(root.join("crates"))? {
        folders.push(entry?.path());
    }
    let mut index = Index::default();
    for folder in folders.iter().filter(|folder| folder.join("src/lib.rs").exists()) {
        let manifest = fs::read_to_string(folder.join("Cargo.toml"))?;
        let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
        let name = name.with_context(|| format!("the package in {} has no name", folder.display()))?.trim_matches('"');
        if !NEVER_RELEASED.contains(&name) {
            let library = name.replace('-', "_");
            if !says_internal(&manifest) {
                index.supported.insert(library.clone());
            }
            read_module(&mut index, &library, &folder.join("src"), parse(&folder.join("src/lib.rs"))?)?;
        }
    }
    Ok(index)
}

/// Adds a module and its children, whose files are in `folder`. All features count as on.
fn read_module(index: &mut Index, module: &str, folder: &Path, mut items: Vec<Item>) -> Result<()> {
    for item in &mut items {
        if let Item::Mod(child) = item
            && !has_attribute(&child.attrs, "cfg", "test")
        {
            let folder = folder.join(child.ident.to_string().trim_start_matches("r#"));
            let items = match child.content.take() {
                Some((_, items)) => items,
                None if folder.join("mod.rs").exists() => parse(&folder.join("mod.rs"))?,
                None => parse(&folder.with_extension("rs"))?,
            };
            read_module(index, &format!("{module}::{}", child.ident), &folder, items)?;
        }
    }
    index.add_module(module, items);
    Ok(())
}

fn parse(file: &Path) -> Result<Vec<Item>> {
    let items = || -> Result<_> {
        let tokens = fs::read_to_string(file)?.parse().map_err(syn::Error::from)?;
        Ok(syn::parse2::<syn::File>(without_bodies(tokens))?.items)
    };
    items().with_context(|| format!("reading {}", file.display()))
}

/// Empties the bodies of functions, which would take most of the parser's time.
fn without_bodies(tokens: TokenStream) -> TokenStream {
    let mut is_in_signature = false;
    let mut follows_fn = false;
    let strip = |token| {
        is_in_signature |= follows_fn && matches!(token, TokenTree::Ident(_));
        is_in_signature &= !matches!(&token, TokenTree::Punct(punct) if punct.as_char() == ';');
        follows_fn = matches!(&token, TokenTree::Ident(word) if word == "fn");
        match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                let inside = if std::mem::take(&mut is_in_signature) {
                    TokenStream::new()
                } else {
                    without_bodies(group.stream())
                };
                Group::new(Delimiter::Brace, inside).into()
            }
            other => other,
        }
    };
    tokens.into_iter().map(strip).collect()
}
