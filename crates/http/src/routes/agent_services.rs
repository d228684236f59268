//! Routes of the services of this agent, and maintenance modes.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
