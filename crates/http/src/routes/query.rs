//! Routes of prepared queries.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
