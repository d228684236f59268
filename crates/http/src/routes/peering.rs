//! Routes of cluster peering.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
