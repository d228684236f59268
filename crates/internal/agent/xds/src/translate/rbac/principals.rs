//! The callers that an intention selects, as regular expressions over SPIFFE IDs.
use std::fmt::Write;

use proconsul_envoy::{
    matcher::string_matcher::MatchPattern,
    rbac::{
        Principal,
        principal::{Authenticated, Identifier, Set},
    },
};
use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::intention::Intention;

use super::{Authorization, permissions::header_matching};
use crate::translate::{
    jwt::RequiredToken,
    values::{regex, string_matcher},
};

/// Matches one segment of a SPIFFE ID's path.
const ANY_SEGMENT: &str = "[^/]+";

/// The header in which a mesh gateway forwards the certificate of a peer's service.
pub(super) const XFCC: &str = "x-forwarded-client-cert";

/// The source of an intention.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    name: &'a GoStr,
    /// `None`: the source is in this cluster.
    peer: Option<&'a PeeringTrustBundle>,
}

impl Source<'_> {
    pub(super) fn is_wildcard(&self) -> bool {
        *self.name == "*"
    }
}

/// Makes the principals of one filter.
pub(super) struct Callers<'a> {
    trust_domain: &'a GoStr,
    peers: &'a [PeeringTrustBundle],
    /// The filter lists the callers that are denied.
    lists_denied: bool,
    /// A mesh gateway terminates the TLS of a peer's HTTP requests, so the caller's identity is in [`XFCC`].
    peers_use_xfcc: bool,
    /// [`XFCC`] reaches the filter.
    keeps_xfcc: bool,
    /// Every trust domain that the listener accepts is a UUID followed by `.consul`. The dot then cannot make one match another,
    /// and stays unescaped as in Consul 1.21, so that a proxy that moves between the two keeps its listener.
    domains_are_plain: bool,
}

impl<'a> Callers<'a> {
    pub(super) fn new(authorization: &Authorization<'a>, is_http: bool) -> Self {
        let Authorization { trust_domain, peers, default_allow, keeps_xfcc, .. } = *authorization;
        let mut domains = peers.iter().map(|peer| peer.trust_domain.as_bytes()).chain([trust_domain.as_bytes()]);
        let domains_are_plain = domains.all(|domain| {
            let id = domain.strip_suffix(b".consul");
            id.is_some_and(|id| id.len() == 36 && id.iter().all(|byte| byte.is_ascii_hexdigit() || *byte == b'-'))
        });
        Self {
            trust_domain,
            peers,
            lists_denied: default_allow,
            peers_use_xfcc: is_http,
            keeps_xfcc,
            domains_are_plain,
        }
    }

    /// Returns the source of an intention; `None`: it is in a peer whose trust bundle is missing.
    pub(super) fn source(&self, intention: &'a Intention) -> Option<Source<'a>> {
        let peer = match intention.source_peer.is_empty() {
            true => None,
            false => Some(self.peers.iter().find(|bundle| intention.source_peer == *bundle.peer_name)?),
        };
        Some(Source { name: &intention.source_name, peer })
    }

    /// Matches the callers that are `source` and none of `exceptions`, which are in the same cluster as `source`.
    pub(super) fn principal(&self, source: &Source<'_>, exceptions: &[Source<'_>]) -> Principal {
        let is_forwarded = self.peers_use_xfcc && source.peer.is_some();
        let matching = |source: &Source<'_>| match is_forwarded {
            true => self.forwarded(source),
            false => authenticated(&self.pattern(source)),
        };
        let excluded = exceptions.iter().map(|it| of(Identifier::NotId(Box::new(matching(it)))));
        let caller = all([matching(source)].into_iter().chain(excluded).collect());
        if !is_forwarded {
            return caller;
        }
        // Only a mesh gateway of this cluster is believed about the header.
        let domain = self.domain(self.trust_domain);
        let gateway = authenticated(&format!("spiffe://{domain}/gateway/mesh/dc/{ANY_SEGMENT}"));
        // Without the header no caller would match, so a denial has to hold for all that a gateway forwards.
        if self.lists_denied && !self.keeps_xfcc { gateway } else { all(vec![gateway, caller]) }
    }

    /// Matches the URI of the first certificate in [`XFCC`], such as `By=…;Hash=…;Subject="…";URI=…;DNS=…`.
    ///
    /// A caller chooses the subject and the DNS names of its certificate, and Envoy does not quote DNS names. So the pattern reads
    /// the fields from the start, and stops at the first `URI`. Otherwise the DNS name `x;URI=…` would pass for another service.
    fn forwarded(&self, source: &Source<'_>) -> Principal {
        const EARLIER_FIELDS: &str = r#"(?:(?:By|Hash|Cert|Chain)=[^;,]*;|Subject="(?:[^"\\]|\\.)*";)*"#;
        let pattern = format!("(?s)^{EARLIER_FIELDS}URI={}(?:(?:;DNS=|,).*)?$", self.pattern(source));
        of(Identifier::Header(header_matching(XFCC, pattern)))
    }

    /// The SPIFFE IDs of a source in every datacenter, without anchors.
    fn pattern(&self, source: &Source<'_>) -> String {
        let domain = self.domain(source.peer.map_or(self.trust_domain.as_bytes(), |peer| peer.trust_domain.as_bytes()));
        let partition = match source.peer.map(|peer| peer.exported_partition.to_lowercase()).as_deref() {
            None | Some("" | "default") => String::new(),
            Some(partition) => format!("/ap/{}", literal(partition.as_bytes())),
        };
        let name = if source.is_wildcard() { ANY_SEGMENT.to_owned() } else { literal(source.name) };
        format!("spiffe://{domain}{partition}/ns/default/dc/{ANY_SEGMENT}/svc/{name}")
    }

    fn domain(&self, domain: &[u8]) -> String {
        if self.domains_are_plain { String::from_utf8_lossy(domain).into_owned() } else { literal(domain) }
    }
}

/// Returns a regular expression that matches only `name`, spelled as in the URI of a certificate.
fn literal(name: &[u8]) -> String {
    let mut pattern = String::with_capacity(name.len());
    for &byte in name {
        match byte {
            b'.' | b'+' | b'$' => pattern.extend(['\\', byte.into()]),
            _ if byte.is_ascii_alphanumeric() || b"-_~&,:;=@".contains(&byte) => pattern.push(byte.into()),
            _ => _ = write!(pattern, "%{byte:02X}"),
        }
    }
    pattern
}

/// Restricts `caller` to the requests that have one of `tokens`. Without tokens, nothing is restricted.
pub(super) fn with_token(caller: Principal, tokens: &[RequiredToken]) -> Principal {
    all([caller].into_iter().chain(any_token(tokens)).collect())
}

/// Matches the requests of `caller` that have none of `tokens`; `None`: no token is required.
pub(super) fn without_token(caller: Principal, tokens: &[RequiredToken]) -> Option<Principal> {
    Some(all(vec![caller, of(Identifier::NotId(Box::new(any_token(tokens)?)))]))
}

fn any_token(tokens: &[RequiredToken]) -> Option<Principal> {
    let metadata = |matcher: &_| of(Identifier::Metadata(Clone::clone(matcher)));
    let alternatives = tokens.iter().map(|token| match token.claims.is_empty() {
        true => metadata(&token.issuer),
        false => all(vec![metadata(&token.issuer), all(token.claims.iter().map(metadata).collect())]),
    });
    match <[Principal; 1]>::try_from(alternatives.collect::<Vec<_>>()) {
        Ok([token]) => Some(token),
        Err(ids) => (!ids.is_empty()).then(|| of(Identifier::OrIds(Set { ids }))),
    }
}

fn authenticated(pattern: &str) -> Principal {
    let name = string_matcher(MatchPattern::SafeRegex(regex(format!("^{pattern}$"))));
    of(Identifier::Authenticated(Authenticated { principal_name: Some(name) }))
}

fn all(ids: Vec<Principal>) -> Principal {
    <[Principal; 1]>::try_from(ids).map_or_else(|ids| of(Identifier::AndIds(Set { ids })), |[only]| only)
}

fn of(identifier: Identifier) -> Principal {
    Principal { identifier: Some(identifier) }
}
