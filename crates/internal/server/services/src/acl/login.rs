//! Login: auth methods, their binding rules, and the tokens that they give.
//!
//! [`log_in`] and [`log_out`] run on the leader and serve both RPC systems, which word a [`LoginError`] differently.
mod auth_methods; // ACL.AuthMethod*
mod binder; // from an identity to the grants of its token
mod binding_rules; // ACL.BindingRule*
mod tokens; // ACL.Login and ACL.Logout
mod validators; // cache of validators

use proconsul_netrpc::Fault;
use proconsul_structs::methods::acl;
use proconsul_types::internal::metric;
pub use tokens::{LoginError, LogoutError, log_in, log_out};
pub(crate) use validators::Validators;

use super::gate;
use crate::{
    Services,
    blocking::query,
    call::{Methods, Route, future},
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    macro_rules! only_with_acls {
        ($($method:ident => $handler:expr;)*) => {$(methods.add::<acl::$method>($handler.only_with_acls());)*};
    }
    only_with_acls! {
        AuthMethodRead => query(context, auth_methods::Read).routed(admit);
        AuthMethodList => query(context, auth_methods::List).routed(admit);
        AuthMethodSet => future(auth_methods::set).routed(admit).timed(&metric::ACL_AUTHMETHOD_UPSERT);
        AuthMethodDelete => future(auth_methods::delete).routed(admit).timed(&metric::ACL_AUTHMETHOD_DELETE);
        BindingRuleRead => query(context, binding_rules::Read).routed(admit);
        BindingRuleList => query(context, binding_rules::List).routed(admit);
        BindingRuleSet => future(binding_rules::set).routed(admit).timed(&metric::ACL_BINDINGRULE_UPSERT);
        BindingRuleDelete => future(binding_rules::delete).routed(admit).timed(&metric::ACL_BINDINGRULE_DELETE);
        Login => future(tokens::answer_login).without_token().routed(tokens::admit_login).timed(&metric::ACL_LOGIN);
        Logout => future(tokens::answer_logout).without_token().routed(tokens::admit_logout).timed(&metric::ACL_LOGOUT);
    }
}

/// True if this datacenter keeps local tokens, without which it has no auth methods.
pub fn is_available(services: &Services) -> bool {
    gate::local_tokens_enabled(services)
}

fn admit<Request>(services: &Services, _: &mut Request) -> Result<Route, Fault> {
    if !is_available(services) {
        return Err(Fault::answer("Token replication is required for auth methods to function"));
    }
    Ok(Route::AsSent)
}
