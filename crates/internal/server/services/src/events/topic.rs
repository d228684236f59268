//! Table of topics.
use std::ops::RangeFrom;

use super::sources::{
    CaRoots, Checks, ConfigEntries, Endpoints, Health, Keys, Nodes, ReadyServers, ServiceNames, Sessions, Source,
};

/// Numbers of topics that Consul does not have. Consul's numbers are lower, and new ones are unlikely to come this far.
pub(crate) const PRIVATE_TOPICS: RangeFrom<i32> = 1000..;

/// Subjects of a topic that a subscriber can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subjects {
    /// One name.
    Named,
    /// One name, or everything.
    NamedOrAll,
    /// Everything only.
    All,
}

/// Meaning of a subject's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Names {
    /// Letter case does not count. Peers have names of their own.
    OfPeers,
    /// Letter case does not count. Names refer to this cluster.
    Folded,
    /// Any text, taken as it is.
    Exact,
}

/// Row of the table.
pub(super) struct Row {
    /// Number on the wire; `None` for a topic that only this process can subscribe to.
    pub(super) number: Option<i32>,
    /// Name in error texts.
    pub(super) name: &'static str,
    pub(super) subjects: Subjects,
    pub(super) names: Names,
    /// Reads states, finds changes, and knows what they depend on.
    pub(super) source: &'static dyn Source,
}

/// Declares the topics with their rows.
macro_rules! topics {
    ($($(#[doc = $doc:literal])* $topic:ident = $number:expr, $name:literal, $subjects:ident, $names:ident, $source:expr;)*) => {
        /// Topic of events.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Topic {
            $($(#[doc = $doc])* $topic,)*
        }

        impl Topic {
            /// Every topic.
            pub const ALL: &[Topic] = &[$(Self::$topic,)*];

            pub(super) fn row(self) -> &'static Row {
                match self {
                    $(Self::$topic => {
                        static ROW: Row = Row {
                            number: $number,
                            name: $name,
                            subjects: Subjects::$subjects,
                            names: Names::$names,
                            source: &$source,
                        };
                        &ROW
                    })*
                }
            }
        }
    };
}

topics! {
    /// Instances of a service, with their nodes and checks.
    ServiceHealth = Some(1), "ServiceHealth", Named, OfPeers, Health;
    /// Endpoints by which the mesh reaches a service: its proxies, its native instances, and terminating gateways in front of it.
    ServiceHealthConnect = Some(2), "ServiceHealthConnect", Named, OfPeers, Endpoints;
    /// Config entry `mesh`.
    MeshConfig = Some(3), "MeshConfig", NamedOrAll, Folded, ConfigEntries("mesh");
    /// Config entries `service-resolver`.
    ServiceResolver = Some(4), "ServiceResolver", NamedOrAll, Folded, ConfigEntries("service-resolver");
    /// Config entries `ingress-gateway`.
    IngressGateway = Some(5), "IngressGateway", NamedOrAll, Folded, ConfigEntries("ingress-gateway");
    /// Config entries `service-intentions`.
    ServiceIntentions = Some(6), "ServiceIntentions", NamedOrAll, Folded, ConfigEntries("service-intentions");
    /// Names of services with instances outside of proxies and gateways.
    ServiceList = Some(7), "ServiceList", All, Folded, ServiceNames;
    /// Config entries `service-defaults`.
    ServiceDefaults = Some(8), "ServiceDefaults", NamedOrAll, Folded, ConfigEntries("service-defaults");
    /// Config entries `api-gateway`.
    ApiGateway = Some(9), "APIGateway", NamedOrAll, Folded, ConfigEntries("api-gateway");
    /// Config entries `tcp-route`.
    TcpRoute = Some(10), "TCPRoute", NamedOrAll, Folded, ConfigEntries("tcp-route");
    /// Config entries `http-route`.
    HttpRoute = Some(11), "HTTPRoute", NamedOrAll, Folded, ConfigEntries("http-route");
    /// Config entries `inline-certificate`.
    InlineCertificate = Some(12), "InlineCertificate", NamedOrAll, Folded, ConfigEntries("inline-certificate");
    /// Config entries `bound-api-gateway`.
    BoundApiGateway = Some(13), "BoundAPIGateway", NamedOrAll, Folded, ConfigEntries("bound-api-gateway");
    /// Config entries `control-plane-request-limit`, which only Consul Enterprise has.
    IpRateLimit = Some(14), "IPRateLimit", All, Folded, ConfigEntries("control-plane-request-limit");
    /// Config entries `sameness-group`.
    SamenessGroup = Some(15), "SamenessGroup", NamedOrAll, Folded, ConfigEntries("sameness-group");
    /// Config entries `jwt-provider`.
    JwtProvider = Some(16), "JWTProvider", NamedOrAll, Folded, ConfigEntries("jwt-provider");
    /// Config entries `exported-services`.
    ExportedServices = Some(17), "ExportedServices", NamedOrAll, Folded, ConfigEntries("exported-services");
    /// Config entries `file-system-certificate`.
    FileSystemCertificate = Some(18), "FileSystemCertificate", NamedOrAll, Folded, ConfigEntries("file-system-certificate");
    /// Roots of the mesh's certificate authority, all in one event.
    CaRoots = None, "CARoots", All, Folded, CaRoots;
    /// Servers that answer, all in one event.
    ReadyServers = None, "ready-servers", All, Folded, ReadyServers;
    /// Entries of the key-value store, by a prefix of their keys.
    Keys = Some(1000), "Keys", NamedOrAll, Exact, Keys;
    /// Nodes.
    Nodes = Some(1001), "Nodes", NamedOrAll, OfPeers, Nodes;
    /// Health checks, by the node's name.
    Checks = Some(1002), "Checks", NamedOrAll, OfPeers, Checks;
    /// Sessions, by the node's name.
    Sessions = Some(1003), "Sessions", NamedOrAll, Folded, Sessions;
}

impl Topic {
    /// Finds a topic by its number on the wire.
    pub fn by_number(number: i32) -> Option<Self> {
        Self::ALL.iter().copied().find(|topic| topic.number() == Some(number))
    }

    /// Number on the wire; `None` for a topic that only this process can subscribe to.
    pub fn number(self) -> Option<i32> {
        self.row().number
    }

    /// Name in error texts: Consul's, where it has the topic.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// True for a topic that Consul does not have. Its events are messages of `pbevents`.
    pub fn is_private(self) -> bool {
        self.number().is_some_and(|number| PRIVATE_TOPICS.contains(&number))
    }
}
