//! The table of error texts that are part of the protocol.
//!
//! net/rpc carries an error as text, and Go peers match on substrings of that text. So these strings must not change,
//! and none of them comes from a `Display` implementation that someone might reword. Errors of the codec are in a table
//! of the msgpack crate, and are wrapped with [`WireText::other`].
//!
//! Source: Consul 1.21.4, and its recorded responses in the golden test groups `netrpc`, `status`, `kv`, `catalog`, `wan`, `cluster` and
//! `rate-*`.

use std::{borrow::Cow, fmt};

use crate::{Advice, internal::token_limit};

/// The error text in the header of a net/rpc response. It is never empty, because an empty text means success.
///
/// The constants and constructors correspond to the rows of [`WIRE_TEXTS`]. An error that a peer has sent may be any
/// text; see [`WireText::from_peer`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WireText(Cow<'static, str>);

/// A row of [`WIRE_TEXTS`]: the template of an error text.
#[derive(Debug)]
pub struct Phrase {
    /// Name of the `WireText` constant or constructor for this error text, such as `NO_LEADER`.
    pub name: &'static str,
    /// The text; `{...}` marks what is filled in.
    pub template: &'static str,
    /// Whether and how a caller that receives this error may retry.
    pub advice: Advice,
}

macro_rules! wire_texts {
    (
        fixed { $($(#[$fixed_doc:meta])* $fixed:ident = $fixed_text:literal => $fixed_advice:ident;)* }
        filled { $($(#[$doc:meta])* $name:ident($($gap:ident: $type:ty),+) = $template:literal => $advice:ident;)* }
    ) => {
        /// Every error text that proconsul sends and that all implementations of the protocol share.
        pub const WIRE_TEXTS: &[Phrase] = &[
            $(Phrase { name: stringify!($fixed), template: $fixed_text, advice: Advice::$fixed_advice },)*
            $(Phrase { name: stringify!($name), template: $template, advice: Advice::$advice },)*
        ];

        impl WireText {
            $($(#[$fixed_doc])* pub const $fixed: WireText = WireText(Cow::Borrowed($fixed_text));)*
        }

        impl WireText {
            $($(#[$doc])* pub fn $name($($gap: $type),+) -> WireText { WireText(Cow::Owned(format!($template))) })*
        }
    };
}

wire_texts! {
    fixed {
        /// There is no leader at the moment. Peers retry until their `rpc_hold_timeout`.
        NO_LEADER = "No cluster leader" => TryLater;
        /// The leader is known to raft but not yet to gossip.
        LEADER_NOT_TRACKED = "Raft leader not found in server lookup mapping" => TryLater;
        /// The datacenter in the request is unknown to this server.
        NO_PATH_TO_DATACENTER = "No path to datacenter" => Report;
        /// The datacenter in the request is known, but none of its servers can be reached.
        DATACENTER_NOT_AVAILABLE = "Remote DC has no server currently reachable" => TryLater;
        /// No server is known at all.
        NO_SERVERS = "No known Consul servers" => TryLater;
        /// A new leader has not caught up yet, so it cannot serve a consistent read.
        NOT_READY_FOR_CONSISTENT_READS = "Not ready to serve consistent reads" => TryLater;
        /// Leadership was lost while a large write was applied in chunks. None of the chunks takes effect.
        PLEASE_RECHUNK = "please resubmit call for rechunking" => TryLater;
        /// The call exceeds this server's rate limit. Another server may accept it.
        RATE_LIMITED = "rate limit exceeded, try again later or against a different server" => AskAnother;
        /// The call exceeds the leader's rate limit, and only the leader can handle it.
        RATE_LIMITED_AT_LEADER =
            "rate limit exceeded for operation that can only be performed by the leader, try again later" => TryLater;
        /// The call exceeds a client agent's rate limit.
        RPC_RATE_EXCEEDED = "RPC rate limit exceeded" => TryLater;
        /// The server is shutting down while the call waits for a leader.
        SHUTTING_DOWN = "shutdown waiting for leader" => AskAnother;
        /// The token lacks the required permission.
        PERMISSION_DENIED = "Permission denied" => Report;
        /// The token is unknown.
        ACL_NOT_FOUND = "ACL not found" => Report;
        /// The token must first be resolved by another server. A proconsul server does that itself, and then restarts
        /// the call.
        ACL_UNRESOLVED = "ACL token is not resolved yet, try again" => TryLater;
        /// An ACL method was called, but ACLs are disabled.
        ACL_DISABLED = "ACL support disabled" => Report;
        /// The ACL system has already been bootstrapped.
        ACL_BOOTSTRAP_NOT_ALLOWED = "ACL bootstrap no longer allowed" => Report;
        /// An attempt to bootstrap the ACL system again has the wrong reset index.
        ACL_BOOTSTRAP_WRONG_INDEX = "Invalid ACL bootstrap reset index" => Report;

        /// A client requested a certificate through auto-encrypt, which the server has not enabled.
        AUTO_ENCRYPT_NOT_ENABLED = "AutoEncrypt.AllowTLS must be enabled in order to use this endpoint" => Report;
        /// A client requested its configuration through auto-config, which the server has not enabled.
        AUTO_CONFIG_DISABLED = "Auto Config is disabled" => Report;

        /// The error for a KV write without a key where one is needed.
        MUST_PROVIDE_KEY = "Must provide key" => Report;
        /// The error for a request about a node that does not name the node.
        MUST_PROVIDE_NODE = "Must provide node" => Report;
        /// The error for a registration that is to change the node, but has no node address.
        MUST_PROVIDE_ADDRESS = "Must provide address if SkipNodeUpdate is not set" => Report;
        /// The error for a query for a service's instances that does not name the service.
        MUST_PROVIDE_SERVICE_NAME = "Must provide service name" => Report;
        /// A query for a gateway, or for the gateways of a service, has no name.
        MUST_PROVIDE_GATEWAY_NAME = "Must provide gateway name" => Report;
        /// The error for registering a service that has neither a name nor an ID.
        MUST_PROVIDE_SERVICE_SERVICE = "Must provide service name (Service.Service)" => Report;
        /// The error for registering a service that has an ID but no name.
        MUST_PROVIDE_SERVICE_FOR_ID =
            "Must provide service name (Service.Service) when service ID is provided" => Report;
        /// A service's address is a wildcard (`0.0.0.0`, `::`).
        INVALID_SERVICE_ADDRESS = "Invalid service address" => Report;
        /// The error for a catalog registration that sets `PeerName`. Only cluster peering itself may register a peer's records.
        PEER_NAME_IN_REGISTRATION = "cannot register requests with PeerName in them" => Report;
        /// A query for a service's health checks has a tag filter, which that query does not support.
        NO_TAG_FILTER = "Tag filtering is not supported" => Report;
        /// A query names a sameness group, which only Consul Enterprise supports.
        NO_SAMENESS_GROUPS = "sameness groups are not supported in consul CE" => Report;
        /// A registration in the Raft log mixes services or checks from several peered clusters.
        SEVERAL_PEERS_IN_REGISTRATION =
            "Cannot register services and checks for multiple peer names in one registration request" => Report;
        /// A request lists the service names of a peered cluster, which is not supported.
        PEERED_SERVICE_NAMES = "listing service names imported from a peer is not supported" => Report;
        /// The error for a KV lock or unlock that names no session.
        MISSING_SESSION = "missing session" => Report;

        /// A transaction operation has no type.
        UNKNOWN_OPERATION_TYPE = "unknown operation type" => Report;
        /// The error for a write in the legacy form of intentions, which config entries have replaced.
        LEGACY_INTENTIONS_ARE_DISABLED =
            "Legacy intention modifications are disabled after the config entry migration." => Report;
        /// A keyring operation other than a list has `LocalOnly` set.
        LOCAL_ONLY_IS_FOR_LISTS = "argument error: LocalOnly can only be used for List operations" => Report;
        /// A network coordinate is missing, or has a component that is not a finite number.
        INVALID_COORDINATE = "invalid coordinate" => Report;
        /// A network coordinate has a different number of dimensions than the server's.
        INCOMPATIBLE_COORDINATE = "incompatible coordinate" => Report;

        /// The resource does not exist, or the stored resource of that name has another UID.
        RESOURCE_NOT_FOUND = "resource not found" => Report;
        /// A check-and-set write of a resource failed, because the stored version differs.
        RESOURCE_CAS_FAILURE =
            "CAS operation failed because the given version doesn't match what is stored" => Report;
        /// A resource has a different unique id than the write names.
        RESOURCE_WRONG_UID = "write failed because the given uid doesn't match what is stored" => Report;

        /// The server has reset a subscription, because its state store was replaced or the subscriber fell too far
        /// behind.
        SUBSCRIPTION_RESET =
            "subscription closed by server, client must reset state and resubscribe" => TryLater;
        /// The server has closed a subscription, because the permissions of its ACL token may have changed.
        SUBSCRIPTION_RIGHTS_CHANGED = "subscription closed by server, ACL change occurred" => TryLater;
        /// The server has closed a subscription, because it is shutting down.
        SUBSCRIPTION_STOPPED = "subscription closed by server, server is shutting down" => AskAnother;
        /// The error for a subscription that asks neither for one subject, such as a service name, nor for the whole topic.
        NO_SUBJECT = "either WildcardSubject or NamedSubject.Key is required" => Report;

        /// A request to create a session names no node.
        MUST_PROVIDE_SESSION_NODE = "Must provide Node" => Report;
        /// A request to destroy a session has no session ID.
        MUST_PROVIDE_SESSION_ID = "Must provide ID" => Report;
        /// A Raft log entry creates a session without an ID.
        MISSING_SESSION_ID = "Missing session ID" => Report;
        /// A session, a service or a check refers to a node that is not registered.
        MISSING_NODE_REGISTRATION = "Missing node registration" => Report;
        /// The error for a session that names a health check without an ID.
        SESSION_CHECK_WITHOUT_ID =
            "failed check lookup: index error: object is missing a value for this index" => Report;
        /// The error for a query for a node's sessions that has no node name.
        SESSIONS_OF_NO_NODE =
            "failed session lookup: index error: object is missing a value for this index" => Report;

        /// A locality has a zone but no region.
        ZONE_WITHOUT_REGION = "zone cannot be set without region" => Report;
        /// A proxy has no destination service.
        PROXY_WITHOUT_DESTINATION =
            "Proxy.DestinationServiceName must be non-empty for Connect proxy services" => Report;
        /// A proxy's destination service is the wildcard.
        PROXY_FOR_WILDCARD =
            "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services" => Report;
        /// A proxy is also marked as Connect native.
        PROXY_IS_NATIVE = "A Proxy cannot also be Connect Native, only typical services" => Report;
        /// A Connect native service has neither a port nor a socket path.
        NATIVE_WITHOUT_PORT = "Port or SocketPath must be set for a Connect native service." => Report;
        /// A sidecar service sets its own ID.
        SIDECAR_WITH_ID = "A SidecarService cannot specify an ID as this is managed by the agent" => Report;
        /// A sidecar service has a sidecar service of its own.
        SIDECAR_IN_SIDECAR = "A SidecarService cannot have a nested SidecarService" => Report;
        /// The error for an empty path in a proxy's `expose.paths`.
        EXPOSE_EMPTY_PATH = "expose.paths: empty path exposed" => Report;
        /// The error for two of a proxy's exposed paths that have the same listener port.
        EXPOSE_DUPLICATE_PORT = "expose.paths: duplicate listener ports exposed" => Report;
        /// An upstream has no destination name.
        UPSTREAM_WITHOUT_NAME = "upstream destination name cannot be empty" => Report;
        /// An upstream's destination name is the wildcard.
        UPSTREAM_WILDCARD = "upstream destination name cannot be a wildcard" => Report;
        /// An upstream has neither a local port nor a local socket path.
        UPSTREAM_WITHOUT_PORT = "upstream local bind port or local socket path must be defined and nonzero" => Report;
        /// An upstream has both a local port and a local socket path.
        UPSTREAM_PORT_AND_SOCKET =
            "only one of upstream local bind port or local socket path can be defined and nonzero" => Report;
        /// An upstream names both a datacenter and a partition.
        UPSTREAM_DATACENTER_AND_PARTITION =
            "upstreams cannot target another datacenter in non default partition" => Report;
        /// The error for an upstream in a peered cluster and in a partition that is not the service's own.
        UPSTREAM_PEER_AND_PARTITION =
            "upstreams must target peers in the same partition as the service" => Report;
        /// The error for an upstream that names both a peered cluster and a datacenter.
        UPSTREAM_PEER_AND_DATACENTER =
            "upstream cannot specify both destination peer and datacenter" => Report;
    }
    filled {
        /// The service part of the method's name is unknown. The connection is closed after this error.
        unknown_service(name: &str) = "rpc: can't find service {name}" => Report;
        /// The service exists, but has no such method. The connection is closed after this error.
        unknown_method(name: &str) = "rpc: can't find method {name}" => Report;
        /// The method's name has no dot. The connection is closed after this error.
        ill_formed_method(name: &str) = "rpc: service/method request ill-formed: {name}" => Report;
        /// Wraps the error that another server has returned for a forwarded call.
        error_making_call(answered: &WireText) = "rpc error making call: {answered}" => Report;
        /// A call that could not be forwarded to another server; `cause` is Go's own text.
        error_getting_client(cause: &str) = "rpc error getting client: {cause}" => Report;
        /// The state machine rejected a write. Some methods wrap the cause like this, and others return it unwrapped.
        raft_apply_failed(cause: &WireText) = "raft apply failed: {cause}" => Report;

        /// An auto-config request names a datacenter other than the server's.
        auto_config_elsewhere(datacenter: GoQuoted<'_>) =
            "invalid datacenter {datacenter} - agent auto configuration cannot target a remote datacenter" => Report;

        /// An unknown KV operation.
        unknown_kv_operation(operation: &str) = "unknown KV operation: {operation}" => Report;
        /// A KV operation that is valid only within a transaction.
        invalid_kvs_operation(operation: &str) = "Invalid KVS operation '{operation}'" => Report;
        /// The error for a session that does not exist. The session is quoted as Go quotes a string.
        invalid_session(session: GoQuoted<'_>) = "invalid session {session}" => Report;

        /// A check-and-set operation in a transaction failed, because the key's modify index has changed. `verb` is
        /// `set` or `delete`.
        txn_stale_key(verb: &str, key: GoQuoted<'_>) = "failed to {verb} key {key}, index is stale" => Report;
        /// A transaction locks a key that another session holds.
        txn_lock_held(key: GoQuoted<'_>) = "failed to lock key {key}, lock is already held" => Report;
        /// A transaction unlocks a key that its session does not hold.
        txn_lock_not_held(key: GoQuoted<'_>) =
            "failed to unlock key {key}, lock isn't held, or is held by another session" => Report;
        /// A transaction locks a key during its lock delay.
        txn_lock_delay(key: GoQuoted<'_>) = "failed to lock key {key} due to lock delay" => Report;
        /// A transaction reads a key that does not exist.
        txn_key_missing(key: GoQuoted<'_>) = "key {key} doesn't exist" => Report;
        /// A transaction requires that a key does not exist, but it does.
        txn_key_exists(key: GoQuoted<'_>) = "key {key} exists" => Report;
        /// A transaction checks the session or index of a key that does not exist. `what` is `session` or `index`.
        txn_no_key_to_check(what: &str, key: GoQuoted<'_>) = "failed to check {what}, key {key} doesn't exist" => Report;
        /// A transaction requires that a session holds a key, but that session does not.
        txn_other_session(key: GoQuoted<'_>, held: GoQuoted<'_>, asked: GoQuoted<'_>) =
            "failed session check for key {key}, current session {held} != {asked}" => Report;
        /// The error for a transaction that expects a KV key to have the modify index `asked`, while the key has the index `held`.
        txn_other_index(key: GoQuoted<'_>, held: u64, asked: u64) =
            "failed index check for key {key}, current modify index {held} != {asked}" => Report;
        /// A transaction reads a node that does not exist.
        txn_node_missing(node: GoQuoted<'_>) = "node {node} doesn't exist" => Report;
        /// A check-and-set operation in a transaction failed, because the node's modify index has changed. `verb` is
        /// `set` or `delete`.
        txn_stale_node(verb: &str, node: GoQuoted<'_>) = "failed to {verb} node {node}, index is stale" => Report;
        /// A transaction reads a service that the node does not have.
        txn_service_missing(service: GoQuoted<'_>, node: GoQuoted<'_>) =
            "service {service} on node {node} doesn't exist" => Report;
        /// A check-and-set operation in a transaction failed, because the service's modify index has changed. `verb` is
        /// `set` or `delete`.
        txn_stale_service(verb: &str, service: GoQuoted<'_>, node: GoQuoted<'_>) =
            "failed to {verb} service {service} on node {node}, index is stale" => Report;
        /// A transaction reads a check that the node does not have.
        txn_check_missing(check: GoQuoted<'_>, node: GoQuoted<'_>) =
            "check {check} on node {node} doesn't exist" => Report;
        /// A check-and-set operation in a transaction failed, because the check's modify index has changed. `verb` is
        /// `set` or `delete`.
        txn_stale_check(verb: &str, check: GoQuoted<'_>, node: GoQuoted<'_>) =
            "failed to {verb} check {check} on node {node}, index is stale" => Report;
        /// A transaction deletes a session that does not exist or cannot be deleted.
        txn_failed_deleting_session(cause: &str) =
            "failed to delete session: failed deleting session: {cause}" => Report;
        /// A transaction operation has an unknown verb, found before the Raft log is written. `kind` is `node`,
        /// `service` and so on.
        txn_unknown_operation(kind: &str, verb: &str) = "unknown {kind} operation: {verb}" => Report;
        /// A transaction operation has an unknown verb, found by the state machine.
        txn_unknown_verb(kind: &str, verb: GoQuoted<'_>) = "unknown {kind} verb {verb}" => Report;
        /// A transaction has an intention operation that transactions do not support.
        txn_intention_not_supported(verb: GoQuoted<'_>) = "Intention op not supported {verb}" => Report;
        /// A read-only transaction tries to store a key.
        txn_failed_inserting_key(cause: &str) = "failed inserting kvs entry: {cause}" => Report;
        /// A read-only transaction tries to delete a key.
        txn_failed_burying(cause: &str) = "failed adding to graveyard: failed inserting tombstone: {cause}" => Report;
        /// A read-only transaction tries to delete all keys under a prefix.
        txn_failed_deleting_tree(cause: &str) = "failed recursive deleting kvs entry: {cause}" => Report;
        /// A read-only transaction tries to store a health check.
        txn_failed_inserting_check(cause: &str) = "failed inserting check: {cause}" => Report;
        /// A read-only transaction tries to delete an object, such as a node. `what` names the step, for example
        /// `deleting node`.
        txn_failed_deleting(what: &str, cause: &str) = "failed {what}: {cause}" => Report;
        /// A transaction has too many operations. This text is proconsul's own.
        txn_too_many_operations(most: usize) = "transaction has more than {most} operations" => Report;
        /// A transaction returns too many results. This text is proconsul's own.
        txn_too_many_results(most: usize) = "transaction gives more than {most} results" => Report;
        /// The results of a transaction are too large. This text is proconsul's own.
        txn_results_too_large(most: usize) = "results of the transaction have more than {most} bytes" => Report;

        /// A request names a peered cluster, but the method does not support that.
        peer_not_supported(peer: GoQuoted<'_>) = "this endpoint does not support specifying a peer: {peer}" => Report;
        /// The error for a user event that is too large for gossip.
        event_too_large(most: usize) =
            "error broadcasting event: user event exceeds configured limit of {most} bytes before encoding" => Report;

        /// The error for a subscription to a whole topic that does not exist.
        unknown_topic(topic: &str) = "unknown topic {topic}" => Report;
        /// A wildcard subscription to a topic that requires a subject.
        topic_without_wildcard(topic: &str) = "topic {topic} does not support wildcard subscriptions" => Report;
        /// A subscription names a subject, but the topic supports only wildcard subscriptions.
        topic_only_as_a_whole(topic: &str) = "topic {topic} can only be consumed using WildcardSubject" => Report;
        /// The error for a subscription that names a subject, such as a service name, on a topic that does not exist or is not divided into
        /// subjects.
        topic_without_subjects(topic: &str) = "cannot construct subject for topic {topic}" => Report;

        /// The state machine refused a session.
        apply_failed(cause: &WireText) = "apply failed: {cause}" => Report;
        /// A manual virtual IP is not a valid IPv4 address. An empty address is shown as `<nil>`.
        no_ipv4_address(address: GoQuoted<'_>) = "{address} is not a valid IPv4 address" => Report;
        /// A service is given too many manual virtual IPs.
        too_many_manual_virtual_ips(most: usize) = "cannot associate more than {most} manual virtual IPs with the same service" => Report;
        /// A session operation is neither `create` nor `destroy`.
        invalid_session_operation(operation: GoQuoted<'_>) = "Invalid session operation {operation}" => Report;
        /// The state machine's text for an invalid session operation.
        invalid_session_entry(operation: &str) = "Invalid Session operation '{operation}'" => Report;
        /// A session's behaviour is neither `release` nor `delete`.
        invalid_behavior(behavior: &str) = "Invalid Behavior setting '{behavior}'" => Report;
        /// The state machine's text for an invalid session behaviour.
        invalid_behavior_entry(behavior: &str) = "Invalid session behavior: {behavior}" => Report;
        /// A session's TTL is not a valid duration. `cause` is Go's own text.
        session_ttl_unreadable(ttl: &str, cause: &str) = "Session TTL '{ttl}' invalid: {cause}" => Report;
        /// The stored TTL of a session that is being renewed is not a valid duration.
        session_ttl_unreadable_in_store(ttl: &str, cause: &str) = "Invalid Session TTL '{ttl}': {cause}" => Report;
        /// A session's TTL is out of range. `nanos` is the TTL in nanoseconds, and `min` and `max` are in Go's duration
        /// format.
        session_ttl_out_of_bounds(nanos: i64, min: &str, max: &str) =
            "Invalid Session TTL '{nanos}', must be between [{min}={max}]" => Report;
        /// A session names a check that its node does not have.
        missing_check_registration(check: &str) = "Missing check '{check}' registration" => Report;
        /// A session names a check that is critical already.
        check_in_state(check: &str, state: &str) = "Check '{check}' is in {state} state" => Report;

        /// The error for a node ID that is not a UUID; `cause` says why.
        bad_node_id(cause: &str) = "Bad node ID: {cause}" => Report;
        /// A registration contains a check that belongs to a different node than the one being registered.
        check_of_other_node(check_node: &str, check: &str, node: &str) =
            "Node '{check_node}' for check '{check}' doesn't match register request node '{node}'" => Report;
        /// The error for registering a health check for a service that its node does not have.
        unknown_service_of_check(service: &str, check: &str) =
            "Unknown service ID '{service}' for check ID '{check}'" => Report;
        /// The error for deregistering a service that the node does not have.
        unknown_service_id(service: &str) = "Unknown service ID '{service}'" => Report;
        /// The error for deregistering a health check that the node does not have.
        unknown_check_id(check: &str) = "Unknown check ID '{check}'" => Report;
        /// The state machine rejects a check whose node does not exist or does not match. `node` is the name in the
        /// state store.
        failed_inserting_check(node: &str, cause: &str) =
            "failed inserting check on node \"{node}\": {cause}" => Report;
        /// The state machine refuses a node.
        failed_inserting_node(cause: &str) = "failed inserting node: {cause}" => Report;
        /// The state machine refuses a service.
        failed_inserting_service(cause: &str) = "failed inserting service: {cause}" => Report;
        /// The error for a filter expression that does not parse; `cause` is the parser's own text, position first.
        bad_filter(cause: &str) = "Failed to create boolean expression evaluator: {cause}" => Report;

        /// A proxy has neither a port nor a socket path.
        kind_without_listener(kind: &str) = "Port or SocketPath must be set for a {kind}" => Report;
        /// The error for registering a gateway without a port.
        kind_without_port(kind: &str) = "Port must be non-zero for a {kind}" => Report;
        /// A gateway has a sidecar service.
        kind_with_sidecar(kind: &str) = "A {kind} cannot have a sidecar service defined" => Report;
        /// A gateway with a setting that only proxies have; `setting` is `Proxy.DestinationServiceName` or such.
        kind_with_setting(setting: &str, kind: &str) = "The {setting} configuration is invalid for a {kind}" => Report;
        /// An exposed path has an invalid listener port.
        expose_bad_port(port: i64) = "expose.paths: invalid listener port: {port}" => Report;
        /// An upstream has an unknown destination type.
        unknown_upstream_type(kind: GoQuoted<'_>) = "unknown upstream destination type: {kind}" => Report;
        /// An exposed path with a protocol that cannot be exposed. Consul lists the allowed ones in random order.
        expose_bad_protocol(protocol: &str, path: &str) =
            "protocol '{protocol}' not supported for path: {path}, must be in: [http http2]" => Report;
        /// The error for a proxy whose metrics socket directory is too long for the path of a Unix domain socket.
        metrics_socket_dir_too_long(length: usize, max: usize) =
            "Proxy.Config: envoy_hcp_metrics_bind_socket_dir length {length} exceeds max {max}" => Report;
        /// The error for a proxy with two upstreams for the same destination.
        duplicate_upstream(upstream: &str) = "upstreams cannot contain duplicates of {upstream}" => Report;
        /// The error for a proxy with two upstreams on the same local address.
        duplicate_upstream_address(address: GoQuoted<'_>) =
            "upstreams cannot contain duplicates by local bind address and port or unix path; {address} is specified twice"
            => Report;
    }
}

impl WireText {
    /// Wraps the error text that a peer has sent. Returns `None` for an empty text, which means success.
    pub fn from_peer(text: impl Into<String>) -> Option<Self> {
        let text = text.into();
        (!text.is_empty()).then_some(Self(Cow::Owned(text)))
    }

    /// Wraps an error text that is not one of the protocol's fixed texts, such as a library's message on which no peer matches.
    ///
    /// An empty text becomes `unknown error`, because it would otherwise mean success.
    pub fn other(text: impl Into<Cow<'static, str>>) -> Self {
        let text = text.into();
        Self(if text.is_empty() { Cow::Borrowed("unknown error") } else { text })
    }

    /// Combines several errors in the format of Go's `multierror`. Even a single error gets the `1 error occurred`
    /// heading.
    pub fn several(faults: &[WireText]) -> Self {
        let count = match faults.len() {
            1 => "1 error".to_owned(),
            n => format!("{n} errors"),
        };
        let lines: Vec<String> = faults.iter().map(|fault| format!("* {fault}")).collect();
        Self(Cow::Owned(format!("{count} occurred:\n\t{}\n\n", lines.join("\n\t"))))
    }

    /// The text as it goes on the wire.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the retry advice for this error. Like Go peers, it searches the whole text for a known phrase, because
    /// each server that forwards an error adds a prefix.
    pub fn advice(&self) -> Advice {
        // Never retry a call that has exceeded its ACL token's own rate limit. A retry would only keep the connection
        // busy, which callers with other tokens may need.
        if self.0.ends_with(token_limit::SUFFIX) {
            return Advice::Report;
        }
        let known = WIRE_TEXTS.iter().find(|row| row.advice.may_retry() && self.0.contains(row.template));
        known.map_or(Advice::Report, |row| row.advice)
    }
}

impl fmt::Display for WireText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for WireText {}

impl From<WireText> for String {
    fn from(text: WireText) -> Self {
        text.0.into_owned()
    }
}

/// A text in double quotes with the escapes of Go's `%q`, for the few texts that quote what a client sent.
#[derive(Clone, Copy, Debug)]
pub struct GoQuoted<'a>(pub &'a str);

impl fmt::Display for GoQuoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"")?;
        self.0.chars().try_for_each(|c| write_in_quotes(f, c, '"'))?;
        f.write_str("\"")
    }
}

/// A character in single quotes, as Go's `%q` formats a rune.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GoQuotedChar(pub char);

impl fmt::Display for GoQuotedChar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("'")?;
        write_in_quotes(f, self.0, '\'')?;
        f.write_str("'")
    }
}

fn write_in_quotes(f: &mut fmt::Formatter<'_>, c: char, quote: char) -> fmt::Result {
    match c {
        '\\' => f.write_str("\\\\"),
        c if c == quote => write!(f, "\\{c}"),
        '\u{7}' => f.write_str("\\a"),
        '\u{8}' => f.write_str("\\b"),
        '\u{c}' => f.write_str("\\f"),
        '\n' => f.write_str("\\n"),
        '\r' => f.write_str("\\r"),
        '\t' => f.write_str("\\t"),
        '\u{b}' => f.write_str("\\v"),
        c if u32::from(c) < 0x20 || c == '\u{7f}' => write!(f, "\\x{:02x}", u32::from(c)),
        c if !c.is_control() => write!(f, "{c}"),
        c => write!(f, "\\u{:04x}", u32::from(c)),
    }
}

#[cfg(test)]
mod tests;
