//! Routes of health checks in the catalog.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
