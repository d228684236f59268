//! Routes of the summaries that the UI reads.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
