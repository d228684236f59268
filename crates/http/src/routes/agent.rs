//! Routes of the agent process: configuration, members, logs and metrics.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
