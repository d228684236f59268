//! Dependencies between the workspace's crates, by the layers and families of the map. A crate may use crates of lower layers only, and
//! some crates must stay out of each other's builds, also by way of a third crate.
use anyhow::Result;

use super::{
    Checkout, Complaints,
    code_map::{self, Crate},
};

/// A crate, and a part of it that cargo requires to be a crate of its own. The first may use the second in the same layer.
const PARTS: &[(&str, &str)] =
    &[("proconsul-msgpack", "proconsul-msgpack-derive"), ("proconsul-proto", "proconsul-proto-public")];

/// A family or a crate, and the families and crates that it may not compile.
const KEPT_APART: &[(&[&str], &[&str])] = &[
    (&["rpc"], &["server", "agent", "program"]),
    (&["proconsul-agent", "proconsul-http", "proconsul-xds", "proconsul-dns"], &["proconsul-services"]),
];

pub(super) fn check(checkout: &Checkout) -> Result<Complaints> {
    Ok(complain(&code_map::crates(checkout)))
}

fn complain(crates: &[Crate<'_>]) -> Complaints {
    let mut complaints = Complaints::new();
    for user in crates {
        let (name, Some(layer)) = (user.package.name.as_str(), user.layer) else { continue };
        let is_allowed = |used: &Crate<'_>| {
            used.layer.is_some_and(|theirs| theirs < layer || PARTS.contains(&(name, &used.package.name)))
        };
        for used in dependencies(crates, user).filter(|used| !is_allowed(used)) {
            let (used, page) = (&used.package.name, code_map::PAGE);
            complaints.push(format!("{name} may not use {used}, which has no layer below {layer} in {page}"));
        }
        for (_, forbidden) in KEPT_APART.iter().filter(|(users, _)| is_among(user, users)) {
            let path = path_to(crates, user, forbidden, crates.len());
            complaints.extend(path.map(|path| format!("{name} may not use {}: {path}", forbidden.join(" or "))));
        }
    }
    complaints
}

fn dependencies<'a, 'c>(crates: &'a [Crate<'c>], user: &'a Crate<'c>) -> impl Iterator<Item = &'a Crate<'c>> {
    crates.iter().filter(|used| user.package.depends_on.contains(&used.package.name))
}

/// Returns true if `names` has the crate or its family.
fn is_among(member: &Crate<'_>, names: &[&str]) -> bool {
    names.contains(&member.package.name.as_str()) || names.contains(&member.family)
}

/// Finds a chain of at most `length_max` dependencies that leads to a forbidden crate.
fn path_to<'c>(crates: &[Crate<'c>], from: &Crate<'c>, forbidden: &[&str], length_max: usize) -> Option<String> {
    if is_among(from, forbidden) {
        return Some(from.package.name.clone());
    }
    let length_max = length_max.checked_sub(1)?;
    let rest = dependencies(crates, from).find_map(|next| path_to(crates, next, forbidden, length_max))?;
    Some(format!("{} > {rest}", from.package.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Package;

    const MAP: [(&str, &str, Option<u8>); 12] = [
        ("msgpack", "rpc", Some(1)),
        ("msgpack-derive", "rpc", Some(1)),
        ("mux", "rpc", Some(4)),
        ("netrpc", "rpc", Some(4)),
        ("client", "rpc", Some(6)),
        ("entries", "model", Some(4)),
        ("state", "server", Some(3)),
        ("services", "server", Some(5)),
        ("grpc", "server", Some(6)),
        ("xds", "agent", Some(7)),
        ("testkit", "tests", None),
        ("tests", "tests", None),
    ];

    fn complaints(edges: &[(&str, &str)]) -> Complaints {
        let packages = MAP.map(|(name, ..)| Package {
            name: format!("proconsul-{name}"),
            depends_on: edges
                .iter()
                .filter(|edge| edge.0 == name)
                .map(|edge| format!("proconsul-{}", edge.1))
                .collect(),
            ..Package::default()
        });
        let crates = packages.iter().zip(MAP).map(|(package, (_, family, layer))| Crate { package, family, layer });
        complain(&Vec::from_iter(crates))
    }

    #[test]
    fn dependencies_point_down() {
        for (edge, count, why) in [
            (("mux", "msgpack"), 0, "downwards"),
            (("mux", "netrpc"), 1, "the same layer"),
            (("mux", "client"), 1, "upwards"),
            (("xds", "testkit"), 1, "a crate for tests"),
            (("tests", "testkit"), 0, "tests may use all"),
            (("msgpack", "msgpack-derive"), 0, "a part of it"),
            (("msgpack-derive", "msgpack"), 1, "a part of it, in that way only"),
        ] {
            assert_eq!(complaints(&[edge]).len(), count, "{why}");
        }
    }

    #[test]
    fn a_forbidden_crate_is_found_also_behind_another() {
        assert_eq!(complaints(&[("client", "entries"), ("grpc", "services")]), [""; 0]);
        assert_eq!(complaints(&[("client", "state")]).len(), 1);
        assert_eq!(complaints(&[("client", "entries"), ("entries", "state")]).len(), 1);
        assert_eq!(
            complaints(&[("xds", "grpc"), ("grpc", "services")]),
            ["proconsul-xds may not use proconsul-services: proconsul-xds > proconsul-grpc > proconsul-services"]
        );
    }
}
