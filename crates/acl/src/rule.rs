//! Resources, levels and rules.
use std::fmt;

use proconsul_types::internal::GoQuoted;

/// Kind of thing that rules protect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Resource {
    /// Tokens, policies, roles, auth methods and snapshots.
    Acl,
    /// An agent's own state, by node name.
    Agent,
    /// Keys.
    Key,
    /// Nodes.
    Node,
    /// Services.
    Service,
    /// Intentions, by destination. Their rules are written inside service rules.
    Intention,
    /// Sessions, by node name.
    Session,
    /// User events.
    Event,
    /// Prepared queries.
    Query,
    /// Gossip keys.
    Keyring,
    /// Raft, autopilot and the CA's configuration.
    Operator,
    /// Settings of the whole mesh. Without a rule, the `operator` rule applies.
    Mesh,
    /// Peerings. Without a rule, the `operator` rule applies.
    Peering,
}

impl Resource {
    /// Every resource, in the order in which Consul checks their rules.
    pub const ALL: &[Self] = &[
        Self::Acl,
        Self::Agent,
        Self::Key,
        Self::Node,
        Self::Service,
        Self::Intention,
        Self::Session,
        Self::Event,
        Self::Query,
        Self::Keyring,
        Self::Operator,
        Self::Mesh,
        Self::Peering,
    ];

    /// Its word in rules and errors.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Acl => "acl",
            Self::Agent => "agent",
            Self::Key => "key",
            Self::Node => "node",
            Self::Service => "service",
            Self::Intention => "intention",
            Self::Session => "session",
            Self::Event => "event",
            Self::Query => "query",
            Self::Keyring => "keyring",
            Self::Operator => "operator",
            Self::Mesh => "mesh",
            Self::Peering => "peering",
        }
    }

    /// True if rules for this resource have a name.
    pub const fn has_names(self) -> bool {
        !matches!(self, Self::Acl | Self::Keyring | Self::Operator | Self::Mesh | Self::Peering)
    }

    /// True if the state store looks up the names of this resource without regard to letter case.
    pub const fn ignores_case(self) -> bool {
        matches!(self, Self::Node | Self::Service | Self::Intention | Self::Session | Self::Query)
    }

    /// Levels that a caller can ask for, the lowest first.
    pub const fn levels(self) -> &'static [Level] {
        match self {
            Self::Key => &[Level::Read, Level::List, Level::Write],
            _ => &[Level::Read, Level::Write],
        }
    }
}

/// Extent of a right. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Level {
    /// Nothing.
    Deny,
    /// Reading.
    Read,
    /// Listing, of keys only.
    List,
    /// Changing.
    Write,
}

impl Level {
    /// Its word in rules and errors.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Deny => "deny",
            Self::Read => "read",
            Self::List => "list",
            Self::Write => "write",
        }
    }
}

/// Precedence among rules for the same name or prefix: the highest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// False for a rule on intentions that only follows from the level of its service.
    pub(crate) is_explicit: bool,
    /// False for a grant in capitals, such as `Write`, which loses against any other level, as in Consul. A denial holds in any letter case.
    pub(crate) competes: bool,
    pub(crate) denies: bool,
    pub(crate) written: Level,
}

impl Rank {
    pub(crate) fn of(written: Level) -> Self {
        Self { is_explicit: true, competes: true, denies: written == Level::Deny, written }
    }

    /// True if a rule of this rank replaces an earlier one.
    pub(crate) fn beats(self, earlier: Self) -> bool {
        self.competes && self > earlier
    }
}

/// One rule. It prints as HCL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Resource that it is for.
    pub resource: Resource,
    /// It covers all names that begin with `name`.
    pub is_prefix: bool,
    /// Name or prefix; empty for a resource without names.
    pub name: Box<str>,
    /// Level that it grants.
    pub level: Level,
    /// Line in the policy's text, from 1; 0 in a template.
    pub line: usize,
    pub(crate) rank: Rank,
}

impl Rule {
    /// Rule on the intentions of a service whose rule does not mention intentions.
    pub(crate) fn implied_intentions(&self) -> Self {
        let level = if self.rank.competes { self.level.min(Level::Read) } else { Level::Deny };
        Self { resource: Resource::Intention, level, rank: Rank { is_explicit: false, ..self.rank }, ..self.clone() }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = self.rank.written.as_str();
        let (block, key) = match self.resource {
            resource if !resource.has_names() => return write!(f, "{} = \"{level}\"", resource.as_str()),
            Resource::Intention => (Resource::Service, if self.rank.is_explicit { "intentions" } else { "policy" }),
            resource => (resource, "policy"),
        };
        let suffix = if self.is_prefix { "_prefix" } else { "" };
        let (open, close) = if f.alternate() { ("\n\t", "\n") } else { (" ", " ") };
        write!(f, "{}{suffix} {} {{{open}{key} = \"{level}\"{close}}}", block.as_str(), GoQuoted(&self.name))
    }
}
