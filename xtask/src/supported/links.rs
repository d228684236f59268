//! Follows the relative links on the pages of crates and modules.
//!
//! These pages include READMEs and guides. Rustdoc checks links to items, but copies a link to a file of the repository as it is.
use std::{fs, io, path::Path};

/// Describes each link of an `index.html` below `folder` whose file or anchor does not exist.
pub(super) fn broken(folder: &Path) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(broken(&path)?);
        } else if path.ends_with("index.html") {
            let page = fs::read_to_string(&path)?;
            // Links from Markdown have no attribute before their target.
            let links = page.split("<a href=\"").skip(1).filter_map(|rest| rest.split('"').next());
            found.extend(
                links.filter(|link| !leads_somewhere(&path, link)).map(|link| format!("{}: {link}", path.display())),
            );
        }
    }
    Ok(found)
}

fn leads_somewhere(page: &Path, link: &str) -> bool {
    if link.contains("://") {
        return true;
    }
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    if anchor.is_empty() {
        return target.is_file();
    }
    read_page(&target).is_ok_and(|text| text.contains(&format!("id=\"{anchor}\"")))
}

/// Reads a page. The page of an item in a private module only redirects to its public path, and keeps the anchor.
fn read_page(path: &Path) -> io::Result<String> {
    let text = fs::read_to_string(path)?;
    match text.split_once("content=\"0;URL=").and_then(|(_, rest)| rest.split_once('"')) {
        Some((target, _)) => fs::read_to_string(path.with_file_name(target)),
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_or_anchor_is_found() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        fs::create_dir(root.path().join("guide"))?;
        fs::write(root.path().join("index.html"), "<h2 id=\"limits\">")?;
        fs::write(root.path().join("guide/moved.html"), "<meta content=\"0;URL=../index.html\">")?;
        for (link, faults) in [
            ("moved.html#limits", 0),
            ("moved.html#other", 1),
            ("../index.html#limits", 0),
            ("https://example.com", 0),
            ("#", 0),
            ("#limits", 1),
            ("../../docs/a.md", 1),
        ] {
            fs::write(root.path().join("guide/index.html"), format!("<a href=\"{link}\">"))?;
            assert_eq!(broken(root.path())?.len(), faults, "{link}");
        }
        Ok(())
    }
}
