//! Routes of leaf certificates, CA roots and authorization at this agent.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
