//! Routes of federation states, ACL authorization and virtual IPs.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
