//! The names of an intention's source and destination in query parameters.
use crate::{prelude::*, routes::common::quoted};

const PEER_PREFIX: &[u8] = b"peer:";

/// Whether a name may begin with `peer:NAME/`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Peers {
    Allowed,
    Rejected,
}

/// A service as `[[partition/]namespace/]name` or `peer:NAME/[namespace/]name`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct QualifiedName {
    pub(super) peer: GoStr,
    pub(super) partition: GoStr,
    pub(super) namespace: GoStr,
    pub(super) name: GoStr,
}

impl QualifiedName {
    /// Parses the value of the query parameter `param`.
    pub(super) fn from_param(param: &str, text: &[u8], peers: Peers) -> Result<Self> {
        Self::parse(text, peers).map_err(|cause| Error::other(format!("{param} {} is invalid: {cause}", quoted(text))))
    }

    fn parse(text: &[u8], peers: Peers) -> Result<Self, &'static str> {
        let after_prefix = text.strip_prefix(PEER_PREFIX);
        if after_prefix.is_some() && peers == Peers::Rejected {
            return Err("cannot specify a peer here");
        }
        let parts: Vec<&[u8]> = after_prefix.unwrap_or(text).splitn(4, |&byte| byte == b'/').collect();
        let none: &[u8] = b"";
        let [peer, partition, namespace, name] = match (after_prefix.is_some(), parts.as_slice()) {
            (true, [_]) => return Err("need to specify the service name as well"),
            (true, &[peer, name]) => [peer, none, none, name],
            (true, &[peer, namespace, name]) => [peer, none, namespace, name],
            (false, &[name]) => [none, none, none, name],
            (false, &[namespace, name]) => [none, none, namespace, name],
            (false, &[partition, namespace, name]) => [none, partition, namespace, name],
            _ => return Err("input can contain at most two '/'"),
        }
        .map(GoStr::from);
        Ok(Self { peer, partition, namespace, name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_assigned_from_the_right() {
        let parsed = |text: &str, peers| {
            let parsed = QualifiedName::parse(text.as_bytes(), peers)?;
            Ok(format!("{}|{}|{}|{}", parsed.peer, parsed.partition, parsed.namespace, parsed.name))
        };
        for (text, peers, expected) in [
            ("web", Peers::Rejected, Ok("|||web")),
            ("", Peers::Rejected, Ok("|||")),
            ("ns/web", Peers::Rejected, Ok("||ns|web")),
            ("ap/ns/web", Peers::Allowed, Ok("|ap|ns|web")),
            ("peer:east/web", Peers::Allowed, Ok("east|||web")),
            ("peer:east/ns/web", Peers::Allowed, Ok("east||ns|web")),
            ("peer:east/web", Peers::Rejected, Err("cannot specify a peer here")),
            ("peer:east", Peers::Allowed, Err("need to specify the service name as well")),
            ("peer:east/ap/ns/web", Peers::Allowed, Err("input can contain at most two '/'")),
            ("a/b/c/d/e", Peers::Allowed, Err("input can contain at most two '/'")),
        ] {
            assert_eq!(parsed(text, peers), expected.map(str::to_owned), "{text}");
        }
    }
}
