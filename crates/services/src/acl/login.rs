//! Login: auth methods, their binding rules, and the tokens that they give.
//!
//! [`log_in`] and [`log_out`] run on the leader and serve both RPC systems, which word a [`LoginError`] differently.
mod auth_methods; // ACL.AuthMethod*
mod binder; // from an identity to the grants of its token
mod binding_rules; // ACL.BindingRule*
mod tokens; // ACL.Login and ACL.Logout
mod validators; // cache of validators

use std::sync::Arc;

use proconsul_netrpc::{Fault, Registry};
use proconsul_structs::{Method, methods::acl as methods};
use proconsul_types::metric;
pub use tokens::{LoginError, LogoutError, log_in, log_out};
pub(crate) use validators::Validators;

use super::gate::{self, Route, gated};
use crate::{Services, awaiting::awaiting, blocking::query, timed::Timed};

pub(crate) fn register(registry: &mut Registry, services: &Arc<Services>) {
    macro_rules! serve {
        ($method:ident, $query:expr) => {
            let handler = query(&services.context, $query);
            registry.insert(methods::$method::INDEX, gated::<methods::$method>(services, admit, handler));
        };
        ($method:ident, $admit:expr, $answer:expr, $metric:ident) => {
            let handler = Timed::new(&metric::$metric, awaiting::<methods::$method, _>(services, $answer));
            registry.insert(methods::$method::INDEX, gated::<methods::$method>(services, $admit, handler));
        };
    }
    serve!(AuthMethodRead, auth_methods::Read);
    serve!(AuthMethodList, auth_methods::List);
    serve!(AuthMethodSet, admit, auth_methods::set, ACL_AUTHMETHOD_UPSERT);
    serve!(AuthMethodDelete, admit, auth_methods::delete, ACL_AUTHMETHOD_DELETE);
    serve!(BindingRuleRead, binding_rules::Read);
    serve!(BindingRuleList, binding_rules::List);
    serve!(BindingRuleSet, admit, binding_rules::set, ACL_BINDINGRULE_UPSERT);
    serve!(BindingRuleDelete, admit, binding_rules::delete, ACL_BINDINGRULE_DELETE);
    serve!(Login, tokens::admit_login, tokens::answer_login, ACL_LOGIN);
    serve!(Logout, tokens::admit_logout, tokens::answer_logout, ACL_LOGOUT);
}

/// True if this datacenter keeps tokens of its own, without which it has no auth methods.
pub fn is_available(services: &Services) -> bool {
    gate::local_tokens_enabled(services)
}

fn admit<Request>(services: &Services, _: &mut Request) -> Result<Route, Fault> {
    if !is_available(services) {
        return Err(Fault::answer("Token replication is required for auth methods to function"));
    }
    Ok(Route::AsSent)
}
