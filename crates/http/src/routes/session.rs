//! Routes of sessions.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
