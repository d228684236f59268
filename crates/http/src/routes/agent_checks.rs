//! Routes of the checks of this agent.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
