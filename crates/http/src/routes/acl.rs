//! Routes of ACL tokens, policies, roles, auth methods and binding rules.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
