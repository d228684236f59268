//! Routes of network coordinates.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
