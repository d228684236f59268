//! Crates that must stay out of each other's builds, also by way of a third crate.
use anyhow::Result;

use super::{Checkout, Complaints, layers::crates};
use crate::metadata::Package;

/// A family or a crate, and the families and crates that it may not compile.
const KEPT_APART: &[(&[&str], &[&str])] = &[
    (&["rpc"], &["server", "agent", "program"]),
    (&["proconsul-agent", "proconsul-http", "proconsul-xds", "proconsul-dns"], &["proconsul-services"]),
];

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    Ok(complain(&checkout.members))
}

fn complain(members: &[Package]) -> Complaints {
    let mut complaints = Complaints::new();
    for (users, forbidden) in KEPT_APART {
        for package in members.iter().filter(|package| is_among(&package.name, users)) {
            if let Some(path) = path_to(members, &package.name, forbidden, members.len()) {
                complaints.push(format!("{} may not use {}: {path}", package.name, forbidden.join(" or ")));
            }
        }
    }
    complaints
}

/// Returns true if `names` has the crate or its family.
fn is_among(name: &str, names: &[&str]) -> bool {
    names.contains(&name) || crates().any(|(other, family, _)| other == name && names.contains(&family))
}

/// Finds a chain of at most `length_max` dependencies that leads to a forbidden crate.
fn path_to(members: &[Package], from: &str, forbidden: &[&str], length_max: usize) -> Option<String> {
    if is_among(from, forbidden) {
        return Some(from.to_owned());
    }
    let length_max = length_max.checked_sub(1)?;
    let package = members.iter().find(|package| package.name == from)?;
    let rest = package.depends_on.iter().find_map(|next| path_to(members, next, forbidden, length_max))?;
    Some(format!("{from} > {rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(edges: &[(&str, &str)]) -> Complaints {
        let package = |(name, used): &(&str, &str)| Package {
            name: format!("proconsul-{name}"),
            depends_on: vec![format!("proconsul-{used}")],
            ..Package::default()
        };
        complain(&edges.iter().map(package).collect::<Vec<_>>())
    }

    #[test]
    fn a_forbidden_crate_is_found_also_behind_another() {
        assert_eq!(complaints(&[("router", "members"), ("agent", "rights"), ("server", "services")]), [""; 0]);
        assert_eq!(complaints(&[("router", "gossip")]).len(), 1);
        assert_eq!(complaints(&[("client", "entries"), ("entries", "state")]).len(), 1);
        assert_eq!(
            complaints(&[("xds", "grpc"), ("grpc", "services")]),
            ["proconsul-xds may not use proconsul-services: proconsul-xds > proconsul-grpc > proconsul-services"]
        );
    }
}
