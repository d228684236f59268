//! `cargo doc` shows only the supported crates, and each manifest has what a registry needs.
use anyhow::Result;

use super::{Checkout, Complaints};
use crate::metadata::{BINARY, Package};

/// Most keywords, and most categories, that crates.io accepts.
const LABELS_MAX: usize = 5;

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    Ok(checkout.members.iter().flat_map(complain).collect())
}

fn complain(package: &Package) -> Complaints {
    let mut faults = Vec::new();
    let is_documented = package.targets.iter().any(|target| target.doc);
    let api_fault = match package.is_supported() {
        true if !is_documented => Some("is supported: remove `doc = false`"),
        true if !package.is_publishable => Some("is supported: remove `publish = false`"),
        false if is_documented && package.name != BINARY => Some("is internal: give its targets `doc = false`"),
        _ => None,
    };
    faults.extend(api_fault.map(str::to_owned));
    if package.is_publishable {
        for (key, labels) in [("keywords", &package.keywords), ("categories", &package.categories)] {
            if !(1..=LABELS_MAX).contains(&labels.len()) {
                faults.push(format!("needs 1 to {LABELS_MAX} `{key}`"));
            }
        }
        for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
            if !package.dir.join(licence).is_file() {
                faults.push(format!("needs a symbolic link to the workspace's {licence}"));
            }
        }
    }
    faults.iter().map(|fault| format!("{} {fault}", package.name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{interop::servers::workspace_root, metadata::Target};

    fn after(change: fn(&mut Package)) -> String {
        let mut package = Package {
            folder: "crates/a".into(),
            dir: workspace_root(),
            is_publishable: true,
            keywords: vec!["rpc".into()],
            categories: vec!["encoding".into()],
            targets: vec![Target { doc: true, ..Target::default() }],
            ..Package::default()
        };
        change(&mut package);
        complain(&package).concat()
    }

    #[test]
    fn each_gap_in_a_manifest_is_reported_with_its_remedy() {
        assert_eq!(after(|_| {}), "");
        assert!(after(|it| it.folder = "crates/internal/rpc/a".into()).contains("give its targets `doc = false`"));
        assert!(after(|it| it.targets[0].doc = false).contains("remove `doc = false`"));
        assert!(after(|it| it.is_publishable = false).contains("remove `publish = false`"));
        assert!(after(|it| it.keywords = vec!["rpc".into(); 6]).contains("keywords"));
        assert!(after(|it| it.categories.clear()).contains("categories"));
        assert!(after(|it| it.dir.push("docs")).contains("LICENSE-MIT"));
    }
}
