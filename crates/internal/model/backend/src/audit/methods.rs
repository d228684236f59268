//! Extracts the audit facts of a write from its net/rpc request and reply. A node knows nothing else about a call that it forwards or
//! rejects.
use std::any::Any;

use proconsul_msgpack::{GoStr, Wire, from_slice};
use proconsul_structs::{
    List, Method,
    internal::{KeyringOp, KeyringRequest, KeyringResponses},
    kvs::KvOp,
    methods::{
        acl, catalog, config_entry, connect_ca, coordinate, federation_state, intention, internal, kvs, operator,
        prepared_query, session, txn,
    },
    prepared_query::PreparedQueryOp,
    session::SessionOp,
    txn::TxnError,
};
use proconsul_types::{MethodRow, WireText};

use crate::audit::Targets;

/// Outcome of a write whose condition did not hold, or of a transaction that was rolled back.
pub(crate) const NOT_APPLIED: &str = "not_applied";

/// Returns true if some request of a method changes something. The keyring's row is that of a read, as in Consul, because its operations
/// may be repeated on any server.
#[inline]
pub const fn may_change(row: &MethodRow, method_index: u16) -> bool {
    !row.changes_nothing() || method_index == internal::KeyringOperation::INDEX
}

/// Returns true if `request` is a keyring operation other than a listing.
pub fn is_keyring_change(request: &dyn Any) -> bool {
    request.downcast_ref::<KeyringRequest>().is_some_and(|request| request.operation != KeyringOp::List)
}

/// Returns the error of the first step of a transaction that was denied. Only the beginning of an error counts, because a key may follow.
pub fn transaction_denial(errors: &List<TxnError>) -> Option<&GoStr> {
    let mut texts = errors.iter().flatten().map(|error| &error.what);
    texts.find(|text| text.starts_with(WireText::PERMISSION_DENIED.as_str().as_bytes()))
}

/// What a reply adds to the record of its call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyForm {
    /// Nothing: a failure would be an error.
    Plain,
    /// A boolean, which is false if nothing was written.
    Condition,
    /// A structure with that boolean, or with the errors of a transaction.
    Report,
    /// The result of each gossip pool.
    Keyring,
    /// The ID of a new record, with this verb.
    Id(&'static str),
    /// The record that was written, with this verb.
    Record(&'static str),
}

/// The fields of all replies that name their record or their failure.
#[derive(Wire, Default)]
struct ReplyFields {
    #[wire("AccessorID")]
    accessor_id: GoStr,
    #[wire("ID")]
    id: GoStr,
    deleted: Option<bool>,
    found: Option<bool>,
    errors: List<TxnError>,
}

/// Adds the records that a request names, and returns the form of its reply.
pub(crate) fn describe(method_index: u16, request: &dyn Any, targets: &mut Targets) -> ReplyForm {
    use ReplyForm::{Condition, Id, Keyring, Plain, Record, Report};
    macro_rules! rows {
        ($it:ident: $($method:ty => $add:expr, $form:expr;)*) => {$(
            if method_index == <$method>::INDEX
                && let Some($it) = request.downcast_ref::<<$method as Method>::Request>()
            {
                let _ = $it;
                $add;
                return $form;
            }
        )*};
    }
    let form_if = |applies, form| if applies { form } else { Plain };
    rows! { it:
        kvs::Apply => targets.add(&it.op, &it.dir_ent.key),
            form_if(matches!(it.op, KvOp::Cas | KvOp::DeleteCas | KvOp::Lock | KvOp::Unlock), Condition);
        txn::Apply => targets.add_transaction(it), Report;
        catalog::Register => targets.add_registration(it), Plain;
        catalog::Deregister => targets.add_deregistration(it), Plain;
        coordinate::Update => targets.add("set-coordinate", &it.node), Plain;
        session::Apply => targets.add_session(it), form_if(it.op == SessionOp::Create, Id("create-session"));
        session::Renew =>
            targets.add_session_id("renew", if it.session_id.is_empty() { &it.session } else { &it.session_id }), Plain;
        config_entry::Apply => targets.add_config_entry(false, &it.entry), Condition;
        config_entry::Delete => targets.add_config_entry(true, &it.entry), Report;
        intention::Apply => targets.add_intention(it), Plain;
        prepared_query::Apply => targets.add_query(it), form_if(it.op == PreparedQueryOp::Create, Id("create-query"));
        federation_state::Apply => targets.add_federation_state(it), Plain;
        connect_ca::ConfigurationSet => targets.add("set-config", b"ca"), Plain;
        internal::AssignManualServiceVIPs => targets.add("set-virtual-ips", &it.service), Report;
        internal::EventFire => targets.add("fire-event", &it.name), Plain;
        internal::KeyringOperation => targets.add(&it.operation, b"gossip-key"), Keyring;
        operator::AutopilotSetConfiguration => targets.add("set-config", b"autopilot"), form_if(it.cas, Condition);
        operator::RaftRemovePeerByAddress => targets.add("remove-peer", &it.address), Plain;
        operator::RaftRemovePeerByID => targets.add("remove-peer", &it.id), Plain;
        acl::BootstrapTokens => targets.add("bootstrap", b"acl"), Record("set-token");
        acl::Login => it.auth.iter().for_each(|auth| targets.add("login", &auth.auth_method)), Record("set-token");
        acl::TokenSet => targets.add_id("set-token", &it.acl_token.accessor_id), Record("set-token");
        acl::TokenClone => targets.add_id("clone-token", &it.acl_token.accessor_id), Record("set-token");
        acl::TokenDelete => targets.add_id("delete-token", &it.token_id), Plain;
        acl::PolicySet => targets.add_id("set-policy", &it.policy.id), Record("set-policy");
        acl::PolicyDelete => targets.add_id("delete-policy", &it.policy_id), Plain;
        acl::RoleSet => targets.add_id("set-role", &it.role.id), Record("set-role");
        acl::RoleDelete => targets.add_id("delete-role", &it.role_id), Plain;
        acl::BindingRuleSet => targets.add_id("set-binding-rule", &it.binding_rule.id), Record("set-binding-rule");
        acl::BindingRuleDelete => targets.add_id("delete-binding-rule", &it.binding_rule_id), Plain;
        acl::AuthMethodSet => targets.add_checked("set-auth-method", &it.auth_method.name), Plain;
        acl::AuthMethodDelete => targets.add_checked("delete-auth-method", &it.auth_method_name), Plain;
    }
    Plain
}

impl ReplyForm {
    /// Returns the failure that a reply reports. The record that a reply names replaces `targets`.
    pub(crate) fn read(self, reply: &[u8], targets: &mut Targets) -> Option<&'static str> {
        let (verb, id) = match self {
            Self::Plain => return None,
            Self::Condition => return (!from_slice::<bool>(reply).ok()?).then_some(NOT_APPLIED),
            Self::Report => return from_slice::<ReplyFields>(reply).ok()?.failure(),
            Self::Keyring => {
                let pools = from_slice::<KeyringResponses>(reply).ok()?.responses?;
                return pools.iter().any(|pool| !pool.error.is_empty()).then_some("error");
            }
            Self::Id(verb) => (verb, from_slice(reply).ok()?),
            Self::Record(verb) => {
                let ReplyFields { accessor_id, id, .. } = from_slice(reply).ok()?;
                (verb, if accessor_id.is_empty() { id } else { accessor_id })
            }
        };
        *targets = Targets::default();
        targets.add(verb, &id);
        None
    }
}

impl ReplyFields {
    fn failure(&self) -> Option<&'static str> {
        if transaction_denial(&self.errors).is_some() {
            return Some("permission_denied");
        }
        let has_errors = self.errors.as_ref().is_some_and(|errors| !errors.is_empty());
        (has_errors || self.deleted.or(self.found) == Some(false)).then_some(NOT_APPLIED)
    }
}
