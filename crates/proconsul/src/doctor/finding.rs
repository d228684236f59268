//! Findings: severity, cause, and the change that helps.

/// Severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Something does not work, or differs from the operator's expectations.
    Problem,
    /// It works, but should be changed.
    Warning,
    /// Information; nothing has to be changed.
    Note,
}

impl Severity {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Problem => "problem",
            Self::Warning => "warning",
            Self::Note => "note",
        }
    }
}

macro_rules! causes {
    ($($(#[$doc:meta])* $name:ident = $label:literal,)*) => {
        /// Cause of a finding. The set is closed; `label` is its name in JSON.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Cause { $($(#[$doc])* $name,)* }

        impl Cause {
            pub(super) fn label(self) -> &'static str {
                match self { $(Self::$name => $label,)* }
            }

            /// All causes, to compare with `docs/debug/doctor.md`.
            #[cfg(test)]
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

causes! {
    /// The server's name has no address.
    Unresolved = "unresolved",
    /// Nothing listens on the port.
    NotListening = "not-listening",
    /// No connection, for another reason.
    Unreachable = "unreachable",
    /// Connections are closed before a byte is sent.
    ClosesAtOnce = "closes-at-once",
    /// Connections are accepted and nothing is ever answered.
    Silent = "silent",
    /// The port speaks another protocol.
    WrongPort = "wrong-port",
    /// Every connection is closed, on every route.
    ClosesEverything = "closes-everything",
    /// A given file cannot be used.
    File = "file",
    /// Certificate and key do not belong together.
    KeyMismatch = "key-mismatch",
    /// The CA's own certificate has expired.
    CaExpired = "ca-expired",
    /// The client's certificate has expired.
    ClientExpired = "client-expired",
    /// The client's certificate is not valid yet.
    ClientNotYetValid = "client-not-yet-valid",
    /// The client's certificate lists key usages without `clientAuth`.
    ClientPurpose = "client-purpose",
    /// The server does not know the CA of the client's certificate.
    ClientWrongCa = "client-wrong-ca",
    /// The server refuses the client's certificate without saying why.
    ClientRefused = "client-refused",
    /// The server demands a client certificate, and none was given.
    ClientCertificateRequired = "client-certificate-required",
    /// The server has no TLS configured by its operator.
    NoTls = "no-tls",
    /// Both sides have no TLS version or cipher suite in common.
    TlsMismatch = "tls-mismatch",
    /// The TLS handshake is not answered in time.
    TlsSilent = "tls-silent",
    /// The TLS handshake fails for another reason.
    TlsFailed = "tls-failed",
    /// The server does not know one or all of Consul's ALPN names.
    AlpnUnknown = "alpn-unknown",
    /// The server chooses no ALPN name.
    AlpnIgnored = "alpn-ignored",
    /// A proxy in front of the server terminates TLS and speaks HTTP/2 only.
    TlsTerminated = "tls-terminated",
    /// TLS from the first byte is closed, though TLS after type byte 3 works.
    NativeClosed = "native-closed",
    /// The server's certificate has expired.
    ServerExpired = "server-expired",
    /// The server's certificate is not valid yet.
    ServerNotYetValid = "server-not-yet-valid",
    /// The server's certificate expires soon.
    ServerExpiresSoon = "server-expires-soon",
    /// The server's certificate was issued by another CA than the given one.
    ServerWrongCa = "server-wrong-ca",
    /// The server's certificate is self-signed.
    ServerSelfSigned = "server-self-signed",
    /// The server's certificate lacks the name `server.<dc>.<domain>`, or that with its node's name.
    ServerName = "server-name",
    /// The server's certificate has a wildcard instead of a server's name.
    ServerWildcard = "server-wildcard",
    /// The server's certificate has no subject alternative names, at most a CN.
    ServerNoNames = "server-no-names",
    /// The server's certificate lists key usages without `serverAuth`.
    ServerPurpose = "server-purpose",
    /// The server's certificate has a weak key or signature.
    ServerWeak = "server-weak",
    /// The server's chain fails verification for another reason.
    ServerChain = "server-chain",
    /// No CA was given to verify the server's certificate with.
    ServerUnchecked = "server-unchecked",
    /// The server's certificate has a key that this side cannot check.
    ServerUnproven = "server-unproven",
    /// The server accepts plain connections.
    PlainOpen = "plain-open",
    /// Routes for servers only are closed to this certificate.
    NotAServer = "not-a-server",
    /// A route is closed, while others of the same transport are open.
    RouteRefused = "route-refused",
    /// A route accepts the connection and does not answer.
    RouteSilent = "route-silent",
    /// A route answers with an error.
    RouteError = "route-error",
    /// `auto_encrypt` is on or off: clients get certificates from this server, or do not.
    AutoEncrypt = "auto-encrypt",
    /// Nothing listens on a gRPC port.
    GrpcNotListening = "grpc-not-listening",
    /// The plain gRPC port speaks TLS.
    GrpcIsTls = "grpc-is-tls",
    /// The gRPC port for TLS is plain.
    GrpcIsPlain = "grpc-is-plain",
    /// The gRPC port demands a client certificate.
    GrpcClientCertificate = "grpc-client-certificate",
    /// The gRPC port speaks another protocol, or does not answer.
    GrpcWrongPort = "grpc-wrong-port",
    /// Nothing listens on a gossip port.
    GossipNotListening = "gossip-not-listening",
    /// A gossip port answers neither over TCP nor over UDP.
    GossipUnreachable = "gossip-unreachable",
    /// A gossip port answers over TCP and not over UDP.
    GossipNoUdp = "gossip-no-udp",
    /// A gossip port answers over UDP and not over TCP.
    GossipNoTcp = "gossip-no-tcp",
    /// The gossip pool is encrypted, and no key was given.
    GossipEncrypted = "gossip-encrypted",
    /// The gossip pool is encrypted with another key than the given one.
    GossipOtherKey = "gossip-other-key",
    /// A key was given, and the gossip pool has none.
    GossipInClear = "gossip-in-clear",
    /// The gossip pool has no member of the expected datacenter.
    GossipDatacenter = "gossip-datacenter",
    /// A gossip port speaks another protocol, or does not answer a ping.
    GossipWrongPort = "gossip-wrong-port",
    /// The server is in no cluster yet.
    NoCluster = "no-cluster",
    /// The server knows no leader.
    NoLeader = "no-leader",
    /// A server is down, or lags.
    ServerUnhealthy = "server-unhealthy",
    /// The cluster gave no health or no snapshot.
    NotExamined = "not-examined",
    /// The next failure of a voter stops the cluster.
    NoTolerance = "no-tolerance",
    /// The cluster uses a leader task that proconsul lacks.
    DutyMissing = "duty-missing",
    /// One voter adds no failure tolerance.
    EvenVoters = "even-voters",
    /// A proconsul server among Consul's asks for no vote.
    VoteDeclined = "vote-declined",
    /// A server's id differs from its id in the Raft configuration.
    NodeIdChanged = "node-id-changed",
    /// Some servers have ACLs enabled, and this one has not.
    AclsNotEnforced = "acls-not-enforced",
    /// Servers or agents run a newer Consul than proconsul is compatible with.
    NewerVersion = "newer-version",
    /// The cluster uses a feature of a newer Consul that proconsul does not understand.
    NewerFeature = "newer-feature",
    /// Instances or config entries spell one service name in different letter case.
    TwoSpellings = "two-spellings",
    /// A stored policy would be refused if it were new.
    RefusedPolicy = "refused-policy",
    /// The server of a JWT provider is verified against the system's roots.
    JwtWithoutCa = "jwt-without-ca",
    /// proconsul would not start with these files and flags.
    Configuration = "configuration",
    /// A key of the configuration would have no effect.
    NotInEffect = "not-in-effect",
    /// A certificate of the host has expired, or soon will.
    OwnCertificate = "own-certificate",
    /// The data directory cannot be imported or used.
    DataDirectory = "data-directory",
    /// The disk lacks the space for the import.
    DiskSpace = "disk-space",
    /// proconsul's TLS handshake with a server of the cluster fails.
    ServerHandshake = "server-handshake",
    /// Vault, the CA of the mesh, cannot be used with the stored settings.
    Vault = "vault",
    /// A default will deny more after the switch.
    DeniesMore = "denies-more",
    /// A check would have another status than it has now.
    CheckDiffers = "check-differs",
}

impl Cause {
    /// Means that the server gives no answer at all, so that nothing else can be diagnosed.
    pub(super) fn is_no_answer(self) -> bool {
        matches!(self, Self::Unresolved | Self::NotListening | Self::Unreachable | Self::ClosesAtOnce | Self::Silent)
    }
}

/// One result of the diagnosis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    pub(super) cause: Cause,
    pub(super) what: String,
    /// Advice; empty if nothing has to be changed.
    pub(super) change: String,
}

pub(super) fn problem(cause: Cause, what: impl Into<String>, change: impl Into<String>) -> Finding {
    Finding { severity: Severity::Problem, cause, what: what.into(), change: change.into() }
}

pub(super) fn warning(cause: Cause, what: impl Into<String>, change: impl Into<String>) -> Finding {
    Finding { severity: Severity::Warning, cause, what: what.into(), change: change.into() }
}

pub(super) fn note(cause: Cause, what: impl Into<String>, change: impl Into<String>) -> Finding {
    Finding { severity: Severity::Note, cause, what: what.into(), change: change.into() }
}
